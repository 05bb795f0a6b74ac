using Cairn.Store.Catalog;

namespace Cairn.Store.Tests;

public sealed class SortKeyListTests
{
    private static readonly ObjectSortKey Last = new(uint.MaxValue, ulong.MaxValue);

    /// <summary>Uses close and distant hashes and IDs of one to eight bytes, so that blocks are repacked constantly.</summary>
    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    [InlineData(3)]
    public void The_list_behaves_like_a_sorted_set(int seed)
    {
        var random = new Random(seed);
        var list = new SortKeyList();
        var model = new SortedSet<ObjectSortKey>();
        for (int step = 0; step < 20_000; step++)
        {
            ObjectSortKey key = CreateRandomKey(random);
            switch (random.Next(8))
            {
                case < 5:
                    if (model.Add(key))
                    {
                        list.Add(key);
                    }

                    break;
                case 5 when model.Count > 0:
                    ObjectSortKey victim = model.GetViewBetween(key, Last).FirstOrDefault(model.Min);
                    model.Remove(victim);
                    list.Remove(victim);
                    break;
                case 6 when step % 50 == 0:
                    list = new SortKeyList();
                    list.BulkLoad([.. model]);
                    break;
                default:
                    List<ObjectSortKey> following = [.. model.GetViewBetween(key, Last).Take(3)];
                    Assert.Equal(following, list.EnumerateFrom(key).Take(3));
                    Assert.Equal(following.Count > 0, list.TryGetLowerBound(key, out ObjectSortKey first));
                    Assert.Equal(following.FirstOrDefault(), first);
                    break;
            }

            Assert.Equal(model.Count, list.Count);
        }

        Assert.Equal(model, list.EnumerateAll());
        foreach (ObjectSortKey key in model)
        {
            list.Remove(key);
        }

        Assert.Empty(list.EnumerateAll());
    }

    // With ten million objects on a disk, each byte here costs 10 MB.
    [Fact]
    public void An_object_takes_at_most_nine_bytes()
    {
        const int Objects = 200_000;
        var list = new SortKeyList();
        var random = new Random(1);
        for (int i = 0; i < Objects; i++)
        {
            // The same distribution as ten million objects in 64 PGs.
            list.Add(new ObjectSortKey((uint)random.Next(), (ulong)i + 20_000_000));
        }

        Assert.InRange((double)list.MemoryBytes / Objects, 7, 9);
    }

    private static ObjectSortKey CreateRandomKey(Random random) =>
        new((uint)random.NextInt64(1L << random.Next(1, 33)), (ulong)random.NextInt64(1L << random.Next(1, 63)));
}
