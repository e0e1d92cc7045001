"""Copies directory trees and SQLite databases while an app writes to them."""
