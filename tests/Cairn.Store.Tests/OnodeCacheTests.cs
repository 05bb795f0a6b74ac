using Cairn.Maps;
using Cairn.Objects;
using Cairn.Store.Catalog;

namespace Cairn.Store.Tests;

public sealed class OnodeCacheTests
{
    private static readonly Collection Pg = new(1, new PgId(1, 0));
    private readonly List<Onode> _evicted = [];
    private ulong _uid;

    [Fact]
    public void An_object_is_found_only_in_its_own_collection()
    {
        var cache = new OnodeCache(64, _evicted.Add);
        Onode onode = Add(cache, "a");
        var other = new Collection(2, new PgId(1, 1));

        Assert.Same(onode, cache.Find(Pg, new ObjectId(1, "", "a")));
        Assert.Null(cache.Find(other, onode.Id));
        Assert.Null(cache.Find(Pg, new ObjectId(1, "", "b")));

        onode.Collection = other; // As in a PG split.
        Assert.Same(onode, cache.Find(other, onode.Id));
        Assert.Null(cache.Find(Pg, onode.Id));
    }

    /// <summary>A cache of size four has four chains, so each removal is from the front, middle or end of a long chain.</summary>
    [Fact]
    public void Removing_an_onode_keeps_the_others_in_its_chain()
    {
        var cache = new OnodeCache(4, _evicted.Add);
        List<Onode> remaining = [.. Enumerable.Range(0, 100).Select(i => Add(cache, $"object {i}"))];
        var random = new Random(7);
        while (remaining.Count > 0)
        {
            int at = random.Next(remaining.Count);
            Onode removed = remaining[at];
            remaining.RemoveAt(at);
            cache.Remove(removed);
            Assert.Null(cache.Find(Pg, removed.Id));
            Assert.All(remaining, onode => Assert.Same(onode, cache.Find(Pg, onode.Id)));
        }
    }

    /// <summary>50,000 onodes with the maximum xattr size would take 11 GB.</summary>
    [Fact]
    public void Onodes_with_large_xattrs_reduce_the_number_of_cached_onodes()
    {
        var cache = new OnodeCache(1024, _evicted.Add);
        List<Onode> onodes = [.. Enumerable.Range(0, 200).Select(i => Add(cache, $"{i}"))];
        foreach (Onode onode in onodes)
        {
            onode.SetXattr("x", new byte[32 << 10]);
            cache.UpdateWeight(onode);
        }

        cache.Trim();
        Assert.Equal(200 - (1024 / 9), _evicted.Count); // Each weighs as much as nine onodes.
        foreach (Onode onode in onodes.Except(_evicted))
        {
            cache.Remove(onode);
        }

        _evicted.Clear();
        onodes = [.. Enumerable.Range(200, 1024).Select(i => Add(cache, $"{i}"))];
        cache.Trim();
        Assert.Empty(_evicted);
    }

    [Fact]
    public void A_recently_used_onode_stays_cached_while_others_are_evicted()
    {
        var cache = new OnodeCache(4, _evicted.Add);
        Onode used = Add(cache, "used");
        for (int i = 0; i < 20; i++)
        {
            Add(cache, $"once {i}");
            Assert.Same(used, cache.Find(Pg, used.Id));
            cache.Trim();
        }

        Assert.NotEmpty(_evicted);
        Assert.DoesNotContain(used, _evicted);
        Assert.All(_evicted, onode => Assert.Null(cache.Find(Pg, onode.Id)));
    }

    private Onode Add(OnodeCache cache, string name)
    {
        var onode = new Onode(++_uid, Pg, new ObjectId(1, "", name));
        cache.Add(onode);
        return onode;
    }
}
