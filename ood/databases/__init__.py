"""Creates, runs, dumps and loads apps' databases, with one package for each engine."""
