"""The long run with changing sources; see the package's docstring."""

import sys

from tests.integration.promises.longrun import main
from tests.integration.promises.sources.playing import SourcePlayer

if __name__ == "__main__":
    sys.exit(main(SourcePlayer))
