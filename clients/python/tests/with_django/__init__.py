"""Needs requirements-django.txt and a PostgreSQL. test/e2e/python-django.long.test.ts provides both."""
