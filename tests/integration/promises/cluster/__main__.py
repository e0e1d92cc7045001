"""The long run on three machines; see the package's docstring."""

import sys

from tests.integration.promises.cluster.playing import TimedPlayer
from tests.integration.promises.longrun import main

if __name__ == "__main__":
    sys.exit(main(TimedPlayer))
