"""What every suite and benchmark in Python shares. See README.md."""

from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
