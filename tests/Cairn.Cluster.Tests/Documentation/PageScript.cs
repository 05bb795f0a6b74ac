using System.Globalization;
using System.Text;
using System.Text.RegularExpressions;

namespace Cairn.Cluster.Tests.Documentation;

/// <summary>
/// The commands of a document as a script. Blocks marked <c>sh</c> are what people type. A comment <c>run: why</c> has what must happen
/// between, unseen by readers: the disks of other hosts, or a disaster.
/// </summary>
internal static partial class PageScript
{
    /// <param name="root">The repository.</param>
    /// <param name="pages">Paths in it. One that goes on with " until HEADING" ends before that heading.</param>
    public static string Of(string root, params string[] pages)
    {
        StringBuilder script = new("set -eE -o pipefail\ntrap 'echo \"failed at $at: $BASH_COMMAND\" >&2' ERR\n");
        foreach (string[] parts in pages.Select(static p => p.Split(" until ")))
        {
            string page = parts[0];
            string text = File.ReadAllText(Path.Combine(root, page));
            text = parts is [_, string heading] ? text[..text.IndexOf($"\n## {heading}\n", StringComparison.Ordinal)] : text;
            foreach (Match block in Block().Matches(text))
            {
                int line = text.AsSpan(0, block.Index).Count('\n') + 1;
                string commands = block.Groups["typed"].Value + block.Groups["unseen"].Value;
                script.Append(CultureInfo.InvariantCulture, $"at={page}:{line}; echo \"== $at, after $SECONDS s\"\n{commands}\n");
            }
        }

        return script.ToString();
    }

    [GeneratedRegex(@"^(?: *)```sh\n(?<typed>.*?)^ *```$|^<!-- run: [^\n]*\n(?<unseen>.*?)^-->$", RegexOptions.Multiline
        | RegexOptions.Singleline)]
    private static partial Regex Block();
}
