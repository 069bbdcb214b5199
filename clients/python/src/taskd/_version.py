"""The package's version, in the normalized form of PEP 440. The build reads it from here."""

__version__ = "0.7.0"
