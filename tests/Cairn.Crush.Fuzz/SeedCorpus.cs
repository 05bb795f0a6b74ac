using System.IO.Compression;
using System.Text;
using Cairn.Crush.Binary;
using Cairn.Crush.Text;
using Cairn.Maps.Codecs;
using Google.Protobuf;

namespace Cairn.Crush.Fuzz;

/// <summary>
/// The valid maps that mutation starts from: the smaller maps of the golden data, in all three formats.
/// </summary>
public static class SeedCorpus
{
    private const int TextCharsMax = 8192;

    private static readonly Dictionary<MapFormat, byte[][]> ByForm = Load();

    public static IReadOnlyList<byte[]> Get(MapFormat form) => ByForm[form];

    private static Dictionary<MapFormat, byte[][]> Load()
    {
        List<string> texts = [];
        using Stream stream = typeof(SeedCorpus).Assembly.GetManifestResourceStream("crush-vectors.zip")!;
        using var zip = new ZipArchive(stream, ZipArchiveMode.Read);
        IEnumerable<ZipArchiveEntry> mapEntries = zip
            .Entries.Where(e => e.FullName.StartsWith("maps/", StringComparison.Ordinal))
            .OrderBy(e => e.FullName, StringComparer.Ordinal);
        foreach (ZipArchiveEntry entry in mapEntries)
        {
            using var reader = new StreamReader(entry.Open(), Encoding.UTF8);
            string text = reader.ReadToEnd();
            if (text.Length <= TextCharsMax)
            {
                texts.Add(text);
            }
        }

        CrushMap[] maps = [.. texts.Select(t => CrushText.Read(t))];
        return new Dictionary<MapFormat, byte[][]>
        {
            [MapFormat.Text] = [.. texts.Select(Encoding.UTF8.GetBytes)],
            [MapFormat.Compiled] = [.. maps.Select(CrushBinary.Write)],
            [MapFormat.Wire] = [.. maps.Select(m => CrushCodec.Encode(m).ToByteArray())],
        };
    }
}
