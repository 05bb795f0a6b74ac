namespace Cairn.Fuzz;

/// <param name="Comment">The bug that this input has found, or empty if the input only adds coverage.</param>
public sealed record CorpusEntry(byte[] Input, string Comment);

/// <summary>A corpus is a text file. Each line has one input in Base64, which " # " and a comment may follow.</summary>
public static class CorpusFile
{
    public const string Extension = ".corpus";

    private const string CommentSeparator = " # ";

    /// <summary>Returns the entries in the order of their lines. A missing file has none.</summary>
    public static List<CorpusEntry> Read(string path)
    {
        if (!File.Exists(path))
        {
            return [];
        }

        return [.. File.ReadLines(path).Select(ParseLine)];
    }

    /// <summary>Replaces the inputs of a corpus, except for those that have a comment.</summary>
    public static void Replace(string path, IEnumerable<byte[]> inputs)
    {
        IEnumerable<string> commented = Read(path)
            .Where(static entry => entry.Comment.Length > 0)
            .Select(static entry => Convert.ToBase64String(entry.Input) + CommentSeparator + entry.Comment);

        // With a fixed order, a new version of the corpus differs only in the inputs that have changed.
        IEnumerable<string> others = inputs
            .Select(static input => Convert.ToBase64String(input))
            .Order(StringComparer.Ordinal);
        File.WriteAllLines(path, [.. commented, .. others]);
    }

    private static CorpusEntry ParseLine(string line)
    {
        string[] fields = line.Split(CommentSeparator, 2);
        string comment = fields.Length == 2 ? fields[1] : "";
        return new CorpusEntry(Convert.FromBase64String(fields[0]), comment);
    }
}
