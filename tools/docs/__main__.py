"""`python -m tools.docs` regenerates the manual's generated files, and prints the ones that changed."""

from tools.docs.pages import ROOT, generated


def main() -> None:
    for path, text in generated().items():
        if not path.exists() or path.read_text(encoding="utf-8") != text:
            path.write_text(text, encoding="utf-8", newline="\n")
            print(path.relative_to(ROOT))


if __name__ == "__main__":
    main()
