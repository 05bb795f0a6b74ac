using System.Reflection;
using Cairn.Crush.Binary;
using Cairn.Crush.Editing;
using Cairn.Crush.Text;

namespace Cairn.Crush.Tests;

/// <summary>
/// Compares the compiled format with the output of <c>crushtool -c</c> from Ceph 16.2.15 for the same texts.
/// </summary>
public sealed class CompiledMapTests
{
    private const string Prefix = "compiled/";

    public static TheoryData<string> Golden => [.. ListGoldenNames()];

    public static TheoryData<string> Maps => [.. GoldenVectors.ListNames("maps")];

    [Theory]
    [MemberData(nameof(Golden))]
    public void Writes_the_same_bytes_as_Ceph_16(string name) =>
        Assert.Equal(
            ReadCompiled(name),
            CrushBinary.Write(CrushText.Read(GoldenVectors.ReadText($"maps/{name}.crush")))
        );

    [Theory]
    [MemberData(nameof(Golden))]
    public void Reads_the_same_map_as_from_the_text(string name) =>
        Assert.Equal(
            CrushText.Read(GoldenVectors.ReadText($"maps/{name}.crush")),
            CrushBinary.Read(ReadCompiled(name))
        );

    [Theory]
    [MemberData(nameof(Maps))]
    public void A_map_round_trips_through_the_compiled_format(string name)
    {
        CrushMap map = CrushText.Read(GoldenVectors.ReadText($"maps/{name}.crush"));
        Assert.Equal(map, CrushBinary.Read(CrushBinary.Write(map)));
    }

    [Theory]
    [MemberData(nameof(Golden))]
    public void A_truncated_map_is_rejected_unless_it_is_valid_for_an_older_Ceph_release(string name)
    {
        byte[] full = ReadCompiled(name);
        int refused = 0;
        for (int length = 0; length < full.Length; length++)
        {
            try
            {
                CrushBinary.Read(full.AsSpan(0, length));
            }
            catch (CrushException)
            {
                refused++;
            }
        }

        // Each release appended a few fields, so a truncated map is valid only at those boundaries.
        Assert.InRange(refused, full.Length - 12, full.Length - 1);
    }

    [Fact]
    public void A_tree_bucket_too_large_for_the_format_is_rejected_instead_of_truncated()
    {
        var editor = new CrushEditor(CrushMap.CreateDefault());
        editor.AddBucket("tree", "host", BucketAlgorithm.Tree);
        for (int osd = 0; osd < 65; osd++)
        {
            editor.SetDevice(osd, 0x10000, CrushLocation.ParseAll("host=tree"));
        }

        Assert.Contains(
            "'tree'",
            Assert.Throws<CrushException>(() => CrushBinary.Write(editor.ToMap())).Message,
            StringComparison.Ordinal
        );
    }

    [Fact]
    public void Straw_lengths_that_do_not_match_the_tunables_are_rejected()
    {
        CrushMap map = CrushText.Read(GoldenVectors.ReadText("maps/bucket-straw-33-v0.crush"));
        CrushException refusal = Assert.Throws<CrushException>(() => CrushBinary.Read(WithOtherStrawVersion(map)));
        Assert.Contains("straw_calc_version", refusal.Message, StringComparison.Ordinal);
    }

    // Labels the straw lengths of one version with the other version's number.
    private static byte[] WithOtherStrawVersion(CrushMap map)
    {
        byte[] marked = CrushBinary.Write(
            map with
            {
                Tunables = map.Tunables with { AllowedBucketAlgorithms = 0x01020304 },
            }
        );
        int at = marked.AsSpan().LastIndexOf(new byte[] { 4, 3, 2, 1 });
        marked[at - 1] ^= 1;
        return marked;
    }

    private static IEnumerable<string> ListGoldenNames() =>
        typeof(CompiledMapTests)
            .Assembly.GetManifestResourceNames()
            .Where(n => n.StartsWith(Prefix, StringComparison.Ordinal))
            .Order(StringComparer.Ordinal)
            .Select(n => Path.GetFileNameWithoutExtension(n[Prefix.Length..]));

    private static byte[] ReadCompiled(string name)
    {
        using Stream stream = Assembly.GetExecutingAssembly().GetManifestResourceStream($"{Prefix}{name}.bin")!;
        byte[] bytes = new byte[stream.Length];
        stream.ReadExactly(bytes);
        return bytes;
    }
}
