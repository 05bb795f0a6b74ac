using Cairn.Crush.Text;

namespace Cairn.Crush.Tests;

public sealed class TextVectorTests
{
    public static TheoryData<string> Decompiled => [.. GoldenVectors.ListNames("decompiled")];

    public static TheoryData<string> Maps => [.. GoldenVectors.ListNames("maps")];

    public static TheoryData<string, bool> BadMaps
    {
        get
        {
            var data = new TheoryData<string, bool>();
            foreach (string line in GoldenVectors.ReadLines("bad-maps/index.tsv").Skip(1))
            {
                string[] columns = line.Split('\t');
                data.Add(columns[0], columns[1] == "0");
            }

            return data;
        }
    }

    [Theory]
    [MemberData(nameof(Decompiled))]
    public void Writes_the_same_text_as_Ceph_16(string name) =>
        Assert.Equal(
            GoldenVectors.ReadText($"decompiled/{name}.crush"),
            CrushText.Write(CrushText.Read(GoldenVectors.ReadText($"maps/{name}.crush")), CrushTextDialect.Pacific)
        );

    [Theory]
    [MemberData(nameof(Maps))]
    public void A_map_round_trips_through_text(string name)
    {
        CrushMap map = CrushText.Read(GoldenVectors.ReadText($"maps/{name}.crush"));
        string text = CrushText.Write(map);
        CrushMap again = CrushText.Read(text);
        Assert.Equal(text, CrushText.Write(again));
        Assert.Equal(map.Buckets, again.Buckets);
        Assert.Equal(map, again);
    }

    [Theory]
    [MemberData(nameof(BadMaps))]
    public void Accepts_and_rejects_the_same_texts_as_Ceph_16(string name, bool accepted)
    {
        string text = GoldenVectors.ReadText($"bad-maps/{name}.crush");
        if (accepted)
        {
            CrushText.Read(text, CrushTextDialect.Pacific).Validate();
        }
        else
        {
            Assert.Throws<CrushTextException>(() => CrushText.Read(text, CrushTextDialect.Pacific));
        }
    }
}
