using Cairn.Client;
using Cairn.Cluster.Tests.Harness;

namespace Cairn.Cluster.Tests.Library;

public sealed class OmapAndListingTests(SharedCluster shared)
{
    [Fact]
    public async Task Queries_and_range_removals_on_binary_keys_match_a_sorted_list()
    {
        await using PoolSession s = await PoolSession.CreateAsync(await shared.GetAsync(), "omap-queries");
        Random random = new(49);
        SortedSet<string> model = new(StringComparer.Ordinal);
        string PickHex(int max) =>
            Convert.ToHexString(
                random.GetItems<byte>([0x00, 0x61, 0x7f, 0x80, 0xa9, 0xc3, 0xed, 0xf0, 0xff], random.Next(1, max + 1))
            );
        static string ToKey(string hex) => OmapKey.FromBytes(Convert.FromHexString(hex));
        for (int round = 0; round < 30; round++)
        {
            string[] added = [.. Enumerable.Range(0, 1000).Select(_ => PickHex(6)).Distinct()];
            await s.Pool.SetOmapAsync(
                "o",
                added.Select(static k => KeyValuePair.Create(ToKey(k), (ReadOnlyMemory<byte>)new byte[1]))
            );
            model.UnionWith(added);

            string[] bounds = [PickHex(2), PickHex(2)];
            Array.Sort(bounds, StringComparer.Ordinal);
            if (round % 5 == 4)
            {
                string from = bounds[0];
                string to = bounds[1];
                await s.Pool.RemoveOmapRangeAsync("o", ToKey(from), ToKey(to));
                model.RemoveWhere(k => string.CompareOrdinal(k, from) >= 0 && string.CompareOrdinal(k, to) < 0);
            }

            string prefix = round % 3 == 0 ? "" : PickHex(2);
            bool reverse = round % 2 == 0;
            bool keysOnly = round % 4 < 2;
            string? after = random.Next(2) == 0 ? null : prefix + PickHex(2);
            OmapQuery query = new()
            {
                Prefix = ToKey(prefix),
                After = after is null ? null : ToKey(after),
                Reverse = reverse,
                KeysOnly = keysOnly,
            };
            var found = await s.Pool.EnumerateOmapAsync("o", query).ToListAsync();
            Assert.Equal(
                QueryModel(model, prefix, after, reverse),
                found.Select(static e => Convert.ToHexString(OmapKey.ToBytes(e.Key)))
            );
            int valueLength = keysOnly ? 0 : 1;
            Assert.All(found, e => Assert.Equal(valueLength, e.Value.Length));
        }
    }

    /// <summary>The checksums are the algorithms' published check values.</summary>
    [Fact]
    public async Task Write_same_checksums_and_additions_have_the_documented_results()
    {
        await using PoolSession s = await PoolSession.CreateAsync(await shared.GetAsync(), "steps");
        await s.Pool.OperateAsync("o", new ObjectOperation().WriteSame(1, 18, "123456789"u8.ToArray()));
        OperationResult result = await s.Pool.OperateAsync(
            "o",
            new ObjectOperation()
                .Checksum(ChecksumAlgorithm.Crc32C, 1, chunkSize: 9)
                .Checksum(ChecksumAlgorithm.XxHash32, 1, 9)
                .Checksum(ChecksumAlgorithm.XxHash64, 10)
        );
        Assert.Equal(
            ["839206E3839206E3", "67AD7B93", "83AEE640DB41B88C"],
            result.Steps.Select(static r => Convert.ToHexString(r.Data.Span))
        );
        Assert.Equal(long.MaxValue, await s.Pool.AddOmapAsync("o", "n", long.MaxValue));
        await Assert.ThrowsAsync<CairnException>(() => s.Pool.AddOmapAsync("o", "n", 1));
        Assert.Equal(-1, await s.Pool.AddOmapAsync("o", "n", long.MinValue));
    }

    [Fact]
    [Soak]
    public async Task Slices_that_are_resumed_by_another_client_after_splits_return_each_object_once()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 3);
        await using PoolSession s = await PoolSession.CreateAsync(cluster, "data");
        string[] names = [.. Enumerable.Range(0, 1000).Select(static i => $"o{i}").Order()];
        await Task.WhenAll(names.Select(name => s.Pool.CreateAsync(name, exclusive: true)));
        string[] cursors = [.. Enumerable.Range(0, 3).Select(static i => ListCursor.Start.Slice(i, 3).ToString())];
        List<string> listed = [];
        foreach (int pgs in (int[])[5, 11, 16, 0])
        {
            PoolContext pool = pgs % 2 == 0 ? s.Pool : s.Other;
            int limit = pgs > 0 ? 70 : 1000;
            for (int i = 0; i < cursors.Length; i++)
            {
                ListCursor cursor = ListCursor.Parse(cursors[i]);
                await foreach (ListedObject found in pool.ListObjectsAsync(cursor).Take(limit))
                {
                    listed.Add(found.Name);
                    cursors[i] = cursor.After(found).ToString();
                }
            }

            if (pgs > 0)
            {
                await cluster.CairnAsync("pool", "set", "data", "pg_num", $"{pgs}");
            }
        }

        Assert.Equal(names, listed.Order());
    }

    private static IEnumerable<string> QueryModel(SortedSet<string> model, string prefix, string? after, bool reverse)
    {
        IEnumerable<string> ordered = reverse ? model.Reverse() : model;
        IEnumerable<string> matching = ordered.Where(k => k.StartsWith(prefix, StringComparison.Ordinal));
        if (after is null)
        {
            return matching;
        }

        int direction = reverse ? -1 : 1;
        return matching.Where(k => string.CompareOrdinal(k, after) * direction > 0);
    }
}
