"""The test suites of Node.js and Express, inside a worker and by hand."""
