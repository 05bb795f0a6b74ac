using System.Globalization;
using System.Text;
using System.Text.RegularExpressions;

namespace Cairn.Cluster.Tests.Documentation;

/// <summary>
/// Turns the commands in a document into a script. Blocks marked <c>sh</c> are what a reader types. A <c>run: why</c>
/// comment contains hidden steps that must happen in between, such as setting up other hosts' disks or simulating a
/// disaster.
/// </summary>
internal static partial class PageScript
{
    /// <param name="root">The repository root.</param>
    /// <param name="pages">
    /// Paths within the repository. A path followed by " until HEADING" is read only up to that heading.
    /// </param>
    public static string Generate(string root, params string[] pages)
    {
        StringBuilder script = new("set -eE -o pipefail\ntrap 'echo \"failed at $at: $BASH_COMMAND\" >&2' ERR\n");
        foreach (string[] parts in pages.Select(static p => p.Split(" until ")))
        {
            string page = parts[0];
            string text = File.ReadAllText(Path.Combine(root, page));
            if (parts is [_, string heading])
            {
                int end = text.IndexOf($"\n## {heading}\n", StringComparison.Ordinal);
                text = text[..end];
            }

            foreach (Match block in BlockRegex().Matches(text))
            {
                int line = text.AsSpan(0, block.Index).Count('\n') + 1;
                string commands = block.Groups["typed"].Value + block.Groups["unseen"].Value;
                script.Append(
                    CultureInfo.InvariantCulture,
                    $"at={page}:{line}; echo \"== $at, after $SECONDS s\"\n{commands}\n"
                );
            }
        }

        return script.ToString();
    }

    [GeneratedRegex(
        @"^(?: *)```sh\n(?<typed>.*?)^ *```$|^<!-- run: [^\n]*\n(?<unseen>.*?)^-->$",
        RegexOptions.Multiline | RegexOptions.Singleline
    )]
    private static partial Regex BlockRegex();
}
