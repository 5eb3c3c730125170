"""The commands refuse a forgotten password and an unsafe one, and name the option that overrides that."""

from kits.terminal_kit import run


def refusal(*arguments):
    ended = run(*arguments)
    assert (ended.returncode, ended.stdout) == (2, ""), ended.stderr
    return ended.stderr


def test_a_weak_password_needs_an_option_once_and_is_not_left_out_later(tmp_path):
    (file := tmp_path / "password").write_text("1234\n")
    chat, lock = ("chat", "staff", "--data-dir", str(tmp_path / "me")), ("--password-file", str(file))
    for command in (chat, ("doctor", "--topic", "staff")):
        said = refusal(*command, *lock)
        assert ("under 15 bytes" in said, "--no-check-secret" in said) == (True, True)
    assert "private" in run(*chat, *lock, "--no-check-secret").stdout
    assert "private" in run(*chat, *lock).stdout
    assert "--access public" in refusal(*chat)
    assert "public" in run(*chat, "--access", "public").stdout

    file.write_text("ば\u3000ら\n", "utf-8")
    backup = ("backup", str(tmp_path / "backup"), *chat[2:], *lock)
    said = refusal(*backup)
    assert ("U+3000 IDEOGRAPHIC SPACE" in said, "--no-check-secret" in said) == (True, True)
    assert run(*backup, "--no-check-secret").returncode == 0
    assert run("restore", backup[1], "--data-dir", str(tmp_path / "new"), *lock).returncode == 0


def test_neither_the_name_nor_the_id_of_a_group_leads_into_a_public_topic(tmp_path):
    mine = ("--data-dir", str(tmp_path))
    short_id = run("chat", "family", "--group", *mine).stdout.partition("topic id ")[2].split()[0]
    for name in ("Family", short_id):
        assert "add --group" in refusal("chat", name, *mine)
    assert "is private" in refusal("chat", "family", "--group", "--access", "public", *mine)
    assert run("watch", "--topic", "family", "--seconds", "0.1", *mine).returncode == 0
