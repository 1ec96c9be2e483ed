"""The test suites of client libraries."""
