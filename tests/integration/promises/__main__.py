"""The long run on one machine; see the package's docstring."""

import sys

from tests.integration.promises.longrun import main
from tests.integration.promises.playing import Player

if __name__ == "__main__":
    sys.exit(main(Player))
