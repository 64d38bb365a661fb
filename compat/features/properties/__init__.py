"""Compares klamm's parser of properties files with Java's."""
