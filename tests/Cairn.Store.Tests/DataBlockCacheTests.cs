using Cairn.Store.Extents;
using Cairn.Store.Reading;

namespace Cairn.Store.Tests;

public sealed class DataBlockCacheTests
{
    private const int UnitBytes = 4096;
    private const int Slab = CacheSlab.Bytes;
    private const int UnitsPerSlab = Slab / UnitBytes;

    [Fact]
    public void The_cache_never_exceeds_its_limit()
    {
        using var cache = new DataBlockCache(2 * Slab);
        Fill(cache, 5 * UnitsPerSlab);
        Assert.Equal(2 * Slab, cache.Bytes);
        Assert.Equal(2 * UnitsPerSlab, CountCached(cache, 5 * UnitsPerSlab));
    }

    [Fact]
    public void Lowering_the_limit_releases_one_slab_at_a_time_and_keeps_the_rest_intact()
    {
        using var cache = new DataBlockCache(4 * Slab);
        Fill(cache, 4 * UnitsPerSlab);
        cache.MaxBytes = Slab;
        Assert.True(cache.ShrinkByOneSlab());
        Assert.Equal(3 * Slab, cache.Bytes);
        Assert.True(cache.ShrinkByOneSlab());
        Assert.False(cache.ShrinkByOneSlab());
        Assert.Equal(Slab, cache.Bytes);
        Assert.Equal(UnitsPerSlab, CountCached(cache, 4 * UnitsPerSlab));
    }

    [Fact]
    public void The_cache_keeps_working_within_a_lowered_limit()
    {
        using var cache = new DataBlockCache(4 * Slab);
        Fill(cache, 4 * UnitsPerSlab + 700); // The clock hand is in the part that will be released.
        cache.MaxBytes = Slab;
        while (cache.ShrinkByOneSlab()) { }

        Fill(cache, 6 * UnitsPerSlab);
        Assert.Equal(Slab, cache.Bytes);
        Assert.Equal(UnitsPerSlab, CountCached(cache, 6 * UnitsPerSlab));
    }

    [Fact]
    public void The_cache_grows_again_when_the_limit_is_raised()
    {
        using var cache = new DataBlockCache(Slab);
        Fill(cache, 2 * UnitsPerSlab);
        cache.MaxBytes = 3 * Slab;
        Fill(cache, 4 * UnitsPerSlab);
        Assert.Equal(3 * Slab, cache.Bytes);
        Assert.Equal(3 * UnitsPerSlab, CountCached(cache, 4 * UnitsPerSlab));
    }

    [Fact]
    public void A_cache_with_a_limit_of_zero_holds_nothing()
    {
        using var cache = new DataBlockCache(Slab);
        Fill(cache, 10);
        cache.MaxBytes = 0;
        Assert.False(cache.ShrinkByOneSlab());
        Fill(cache, 10);
        Assert.Equal((0, 0), (cache.Bytes, CountCached(cache, 10)));
    }

    [Fact]
    public void Written_units_use_only_free_entries()
    {
        using var cache = new DataBlockCache(Slab);
        Fill(cache, UnitsPerSlab - 3);
        cache.AddWrittenExtent(CreateExtent(UnitsPerSlab, units: 5), 1, CreateContent(UnitsPerSlab, units: 5));
        Assert.Equal(UnitsPerSlab, CountCached(cache, UnitsPerSlab + 5));
        Assert.Equal(UnitsPerSlab - 3, CountCached(cache, UnitsPerSlab - 3));
        Assert.Equal(0, cache.Evictions);

        Fill(cache, UnitsPerSlab);
        Assert.Equal(3, cache.Evictions);
    }

    [Fact]
    public void Written_units_replace_earlier_written_units_but_never_units_that_were_read()
    {
        using var cache = new DataBlockCache(2 * Slab);
        Fill(cache, UnitsPerSlab);
        cache.AddWrittenExtent(CreateExtent(UnitsPerSlab, UnitsPerSlab), 1, CreateContent(UnitsPerSlab, UnitsPerSlab));
        Assert.True(cache.TryGet(GetKey(UnitsPerSlab + 1), markReferenced: true, out _));

        cache.AddWrittenExtent(
            CreateExtent(2 * UnitsPerSlab, 3 * UnitsPerSlab),
            1,
            CreateContent(2 * UnitsPerSlab, 3 * UnitsPerSlab)
        );
        Assert.Equal(UnitsPerSlab, CountCached(cache, UnitsPerSlab));
        Assert.True(cache.Contains(GetKey(UnitsPerSlab + 1)));
        Assert.False(cache.Contains(GetKey(UnitsPerSlab)));
        Assert.True(cache.Contains(GetKey((5 * UnitsPerSlab) - 1)));
        Assert.Equal(2 * UnitsPerSlab, CountCached(cache, 5 * UnitsPerSlab));
        Assert.Equal(0, cache.Evictions);
    }

    [Fact]
    public void Invalidated_entries_are_reused()
    {
        using var cache = new DataBlockCache(2 * Slab);
        Fill(cache, 2 * UnitsPerSlab);
        cache.Invalidate(CreateExtent(UnitsPerSlab - 5, units: 10), 1);
        cache.Invalidate(CreateExtent(UnitsPerSlab - 5, units: 10), 2); // A different generation of the segment.
        Assert.Equal((2 * UnitsPerSlab) - 10, CountCached(cache, 2 * UnitsPerSlab));

        cache.AddWrittenExtent(CreateExtent(2 * UnitsPerSlab, units: 4), 1, CreateContent(2 * UnitsPerSlab, units: 4));
        Assert.Equal((2 * UnitsPerSlab) - 6, CountCached(cache, (2 * UnitsPerSlab) + 4));
        cache.MaxBytes = Slab; // Some of the free entries are released, and some remain.
        Assert.False(cache.ShrinkByOneSlab());
        Fill(cache, 3 * UnitsPerSlab);
        Assert.Equal(UnitsPerSlab, CountCached(cache, 3 * UnitsPerSlab));
    }

    private static Extent CreateExtent(int first, int units) =>
        new(0, units * UnitBytes, 1, first * UnitBytes, 0, units * UnitBytes, new uint[units]);

    private static byte[] CreateContent(int first, int units)
    {
        byte[] content = new byte[units * UnitBytes];
        for (int unit = 0; unit < units; unit++)
        {
            BitConverter.TryWriteBytes(content.AsSpan(unit * UnitBytes), first + unit);
        }

        return content;
    }

    private static void Fill(DataBlockCache cache, int units)
    {
        byte[] unit = new byte[UnitBytes];
        for (int i = 0; i < units; i++)
        {
            BitConverter.TryWriteBytes(unit, i);
            cache.Add(GetKey(i), unit);
        }
    }

    /// <returns>The number of units that are cached. Each must have the correct content.</returns>
    private static int CountCached(DataBlockCache cache, int units)
    {
        int count = 0;
        for (int i = 0; i < units; i++)
        {
            if (cache.TryGet(GetKey(i), markReferenced: false, out ReadOnlySpan<byte> unit))
            {
                Assert.Equal(i, BitConverter.ToInt32(unit));
                count++;
            }
        }

        return count;
    }

    private static DataBlockKey GetKey(int i) => new(1, 1, i * UnitBytes);
}
