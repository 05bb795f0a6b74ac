"""Prints the first C# example under a heading of the README in a NuGet package. Arguments: PACKAGE HEADING"""

import sys
import zipfile


def main():
    package, heading = sys.argv[1:]
    with zipfile.ZipFile(package) as archive:
        lines = archive.read("README.md").decode().splitlines()

    heading_index = lines.index(heading)
    start = lines.index("```csharp", heading_index) + 1
    end = lines.index("```", start)
    print("\n".join(lines[start:end]))


if __name__ == "__main__":
    main()
