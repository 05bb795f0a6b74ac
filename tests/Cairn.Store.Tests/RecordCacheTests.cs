using Cairn.Maps;
using Cairn.Objects;
using Cairn.Store.Catalog;
using Cairn.Store.Engine;
using Cairn.Store.Tests.Faults;

namespace Cairn.Store.Tests;

public sealed class RecordCacheTests : IDisposable
{
    private const ulong Keyspace = 1;
    private static readonly Collection Pg = new(1, new PgId(1, 0));

    private readonly EngineContext _engine;
    private ulong _uid;

    public RecordCacheTests()
    {
        FaultStorage storage = new();
        ObjectStore.Create(storage, TemporaryStore.Identity, TemporaryStore.Small);
        _engine = StoreLoader.Load(storage, TemporaryStore.Small);
    }

    public void Dispose() => _engine.Dispose();

    [Fact]
    public void An_object_is_found_only_in_its_own_keyspace()
    {
        RecordCache cache = new(_engine.Index, 64);
        Onode onode = Add(cache, "a");

        Assert.Same(onode, cache.Find(Keyspace, new ObjectId(1, "", "a")));
        Assert.Null(cache.Find(Keyspace + 1, onode.Id));
        Assert.Null(cache.Find(Keyspace, new ObjectId(1, "", "b")));
    }

    /// <summary>
    /// A cache of size eight has four chains, so each removal is from the front, middle or end of a long chain.
    /// </summary>
    [Fact]
    public void Removing_an_onode_keeps_the_others_in_its_chain()
    {
        RecordCache cache = new(_engine.Index, 8);
        List<Onode> remaining = [.. Enumerable.Range(0, 100).Select(i => Add(cache, $"object {i}"))];
        var random = new Random(7);
        while (remaining.Count > 0)
        {
            Onode removed = remaining[random.Next(remaining.Count)];
            remaining.Remove(removed);
            cache.MarkDirty(removed);
            cache.Delete(removed);

            Assert.Null(cache.Find(Keyspace, removed.Id));
            Assert.All(remaining, onode => Assert.Same(onode, cache.Find(Keyspace, onode.Id)));
        }
    }

    /// <summary>50,000 onodes with the maximum xattr size would take 11 GB.</summary>
    [Fact]
    public void Onodes_with_large_xattrs_reduce_the_number_of_cached_onodes()
    {
        RecordCache cache = new(_engine.Index, 1024);
        List<Onode> large = [.. Enumerable.Range(0, 200).Select(i => Add(cache, $"{i}"))];
        foreach (Onode onode in large)
        {
            onode.SetXattr("x", new byte[32 << 10]);
            cache.UpdateWeight(onode);
        }

        cache.Trim();
        Assert.Equal(1024 / 17, large.Count(static o => o.IsCached)); // Each weighs as much as 17 small records.

        List<Onode> small = [.. Enumerable.Range(200, 1024).Select(i => Add(cache, $"{i}"))];
        cache.Trim();
        Assert.All(small, static o => Assert.True(o.IsCached));
    }

    [Fact]
    public void A_recently_used_onode_stays_cached_while_others_are_evicted()
    {
        RecordCache cache = new(_engine.Index, 4);
        Onode used = Add(cache, "used");
        Onode once = Add(cache, "once");
        for (int i = 0; i < 20; i++)
        {
            Add(cache, $"once {i}");
            used.IsReferenced = true;
            cache.Trim();
        }

        Assert.Same(used, cache.Find(Keyspace, used.Id));
        Assert.Null(cache.Find(Keyspace, once.Id));
    }

    private Onode Add(RecordCache cache, string name)
    {
        Onode onode = new(++_uid, Keyspace, Pg, new ObjectId(1, "", name));
        cache.Add(onode);
        return onode;
    }
}
