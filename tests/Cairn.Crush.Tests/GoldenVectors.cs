using System.IO.Compression;
using System.Text;

namespace Cairn.Crush.Tests;

/// <summary>The golden data, read from the archive in this assembly.</summary>
internal static class GoldenVectors
{
    private static readonly Dictionary<string, string> Files = Load();

    public static string ReadText(string path) => Files[path];

    public static string[] ReadLines(string path) =>
        [.. Files[path].Split('\n').Where(l => l.Length > 0 && !l.StartsWith('#'))];

    public static IEnumerable<string> ListNames(string directory) =>
        Files
            .Keys.Where(f => f.StartsWith(directory + "/", StringComparison.Ordinal))
            .Order(StringComparer.Ordinal)
            .Select(f => Path.GetFileNameWithoutExtension(f));

    private static Dictionary<string, string> Load()
    {
        using Stream stream = typeof(GoldenVectors).Assembly.GetManifestResourceStream("crush-vectors.zip")!;
        using var zip = new ZipArchive(stream, ZipArchiveMode.Read);
        var files = new Dictionary<string, string>(StringComparer.Ordinal);
        foreach (ZipArchiveEntry entry in zip.Entries)
        {
            using var reader = new StreamReader(entry.Open(), Encoding.UTF8);
            files.Add(entry.FullName, reader.ReadToEnd());
        }

        return files;
    }
}
