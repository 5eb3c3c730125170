"""The sample of comments is drawn from all of them, and a seed repeats it."""

from pathlib import Path

from sample_comments import sample


def test_each_comment_and_docstring_counts_once(tmp_path: Path) -> None:
    (tmp_path / "a.py").write_text('"""Doc."""\nA = 1  # why\n# two\n# lines\nB = "# text"  # noqa: S105\n')
    excerpts = sorted(sample(tmp_path, 10, seed=1))
    assert [text.split()[0] for text in excerpts] == ["a.py:1", "a.py:2", "a.py:3"]
    assert "  A = 1  # why\n> # two\n> # lines\n  B = " in excerpts[2]


def test_the_seed_decides(tmp_path: Path) -> None:
    (tmp_path / "a.py").write_text("A = 1  # why\n" * 50)
    first, again, other = (list(sample(tmp_path, 5, seed)) for seed in (1, 1, 2))
    assert len(first) == 5
    assert first == again != other
