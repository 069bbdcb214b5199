"""Needs requirements-libraries.txt, which test/e2e/python-libraries.long.test.ts installs."""
