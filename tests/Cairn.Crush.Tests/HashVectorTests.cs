using System.Globalization;
using Cairn.Crush.Mapping;

namespace Cairn.Crush.Tests;

public sealed class HashVectorTests
{
    [Fact]
    public void Integer_hashes_match_Ceph()
    {
        foreach (string line in GoldenVectors.ReadLines("hash/crush-hash32.txt"))
        {
            uint[] v = [.. line.Split(' ', StringSplitOptions.RemoveEmptyEntries).Select(ParseHex)];
            uint[] hashes =
            [
                CrushHash.Hash(v[0]),
                CrushHash.Hash(v[0], v[1]),
                CrushHash.Hash(v[0], v[1], v[2]),
                CrushHash.Hash(v[0], v[1], v[2], v[3]),
                CrushHash.Hash(v[0], v[1], v[2], v[3], v[4]),
            ];
            Assert.Equal(v[5..], hashes);
        }
    }

    [Fact]
    public void The_logarithm_matches_Ceph_for_every_16_bit_value()
    {
        string[] lines = GoldenVectors.ReadLines("hash/crush-ln.txt");
        Assert.Equal(0x10000, lines.Length);
        for (uint u = 0; u < lines.Length; u++)
        {
            Assert.Equal(
                long.Parse(lines[u], NumberStyles.HexNumber, CultureInfo.InvariantCulture),
                CrushLn.Compute(u)
            );
        }
    }

    [Fact]
    public void Straw_lengths_match_Ceph_in_both_calculation_versions()
    {
        foreach (string line in GoldenVectors.ReadLines("hash/straw-lengths.txt"))
        {
            string[] parts = line.Split(':');
            int version = int.Parse(parts[0], CultureInfo.InvariantCulture);
            Assert.Equal(ParseNumbers(parts[2]), StrawLengthCalculator.Compute(version, ParseNumbers(parts[1])));
        }
    }

    private static uint ParseHex(string text) => uint.Parse(text, NumberStyles.HexNumber, CultureInfo.InvariantCulture);

    private static uint[] ParseNumbers(string text) =>
        [
            .. text.Split(' ', StringSplitOptions.RemoveEmptyEntries)
                .Select(t => uint.Parse(t, CultureInfo.InvariantCulture)),
        ];
}
