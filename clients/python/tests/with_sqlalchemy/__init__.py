"""Needs requirements-sqlalchemy.txt and two servers, which test/e2e/python-sqlalchemy.long.test.ts provides."""
