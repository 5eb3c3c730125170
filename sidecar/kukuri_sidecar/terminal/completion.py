"""``completion``: prints completion scripts for bash, zsh and fish, generated from the argument parser."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Iterator

Words = dict[str, str]  # maps each completion candidate to its help text

BASH = """\
_kukuri_sidecar() {
    local path="" word
    for word in "${COMP_WORDS[@]:1:COMP_CWORD-1}"; do
        case "$path $word" in
%(paths)s
        esac
    done
    case "$path" in
%(words)s
    esac
    COMPREPLY=($(compgen -W "$words" -- "${COMP_WORDS[COMP_CWORD]}"))
}
complete -o default -F _kukuri_sidecar kukuri-sidecar
"""
ZSH = """\
#compdef kukuri-sidecar
_kukuri_sidecar() {
    local path="" word
    local -a found
    for word in "${(@)words[2,CURRENT-1]}"; do
        case "$path $word" in
%(paths)s
        esac
    done
    case "$path" in
%(words)s
    esac
    _describe 'kukuri-sidecar' found || _files
}
compdef _kukuri_sidecar kukuri-sidecar
"""


def run(arguments: argparse.Namespace) -> int:
    """Print the completion script for the requested shell."""
    from kukuri_sidecar.terminal.arguments import make_parser

    known = dict(_walk(make_parser(), ""))
    sys.stdout.write({"bash": _bash, "zsh": _zsh, "fish": _fish}[arguments.shell](known))
    return 0


def _walk(parser: argparse.ArgumentParser, path: str) -> Iterator[tuple[str, Words]]:
    """Yield (path, completion candidates) for ``parser`` and all its subcommands.

    A path lists the subcommands typed so far, such as " serve dht". It is empty at the top level.
    """
    words: Words = {}
    nested: list[tuple[str, argparse.ArgumentParser]] = []
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            words |= {choice.dest: choice.help or "" for choice in action._choices_actions}
            nested += action.choices.items()
        elif action.help == argparse.SUPPRESS:
            continue
        elif action.option_strings:
            words[action.option_strings[-1]] = (action.help or "").partition(";")[0]
        elif action.choices:
            words |= dict.fromkeys(map(str, action.choices), "")
    yield path, words
    for name, inner in nested:
        yield from _walk(inner, f"{path} {name}")


def _paths(known: dict[str, Words]) -> str:
    return "\n".join(f'            "{path}") path="{path}" ;;' for path in known if path)


def _bash(known: dict[str, Words]) -> str:
    words = "\n".join(
        f'        "{path}") local words="{" ".join(words)}" ;;' for path, words in known.items()
    )
    return BASH % {"paths": _paths(known), "words": words}


def _zsh(known: dict[str, Words]) -> str:
    lines = []
    for path, words in known.items():
        found = " ".join(_quoted(f"{word}:{about}") for word, about in words.items())
        lines.append(f'        "{path}") found=({found}) ;;')
    return ZSH % {"paths": _paths(known), "words": "\n".join(lines)}


def _fish(known: dict[str, Words]) -> str:
    lines = ["complete -c kukuri-sidecar -f"]
    for path, words in known.items():
        deeper = [name.rpartition(" ")[2] for name in known if name and name.rpartition(" ")[0] == path]
        seen = [f"__fish_seen_subcommand_from {step}" for step in path.split()]
        seen += [f"not __fish_seen_subcommand_from {' '.join(deeper)}"] if deeper else []
        when = _quoted("; and ".join(seen) or "true")
        for word, about in words.items():
            what = f"-l {word[2:]}" if word.startswith("--") else f"-a {word}"
            lines.append(f"complete -c kukuri-sidecar -n {when} {what} -d {_quoted(about)}")
    return "\n".join(lines) + "\n"


def _quoted(text: str) -> str:
    return "'" + text.replace("'", "'\\''") + "'"
