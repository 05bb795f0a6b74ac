using Cairn.Osd.Memory;

namespace Cairn.Osd.Tests.Memory;

public sealed class CacheAutotunerTests
{
    private const long MiB = 1 << 20;
    private const long Target = 512 * MiB;

    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(100);

    private readonly ManualClock _clock = new();
    private readonly CacheAutotuner _autotuner;

    public CacheAutotunerTests() => _autotuner = new CacheAutotuner(Target, _clock);

    [Theory]
    [InlineData(60)]
    [InlineData(200)]
    [InlineData(300)]
    [InlineData(340)]
    public void Cache_and_other_memory_stay_within_70_percent_of_the_target(long nonCache)
    {
        Assert.InRange(nonCache * MiB + GetCacheLimit(nonCache, cache: 0), nonCache * MiB, Target / 10 * 7);
    }

    [Fact]
    public void The_cache_shrinks_immediately_when_other_memory_grows()
    {
        long before = GetCacheLimit(nonCache: 200, cache: 180);
        Assert.Equal(80 * MiB, before - GetCacheLimit(nonCache: 280, cache: 180));
    }

    [Fact]
    public void The_cache_grows_back_after_other_memory_has_been_low_for_the_peak_window()
    {
        long before = GetCacheLimit(nonCache: 200, cache: 150);
        GetCacheLimit(nonCache: 300, cache: 80);
        _clock.Advance(CacheAutotuner.PeakWindow);
        Assert.True(GetCacheLimit(nonCache: 200, cache: 80) < before, "other memory was high a moment ago");
        _clock.Advance(TimeSpan.FromMilliseconds(1));
        Assert.Equal(before, GetCacheLimit(nonCache: 200, cache: 80));
    }

    [Fact]
    public void The_cache_keeps_a_minimum_size_for_sequential_readers()
    {
        Assert.Equal(Target / 32, GetCacheLimit(nonCache: 600, cache: 16));
    }

    [Fact]
    public void The_cache_gets_at_most_half_of_the_target()
    {
        Assert.Equal(Target / 2, GetCacheLimit(nonCache: 50, cache: 0));
    }

    [Fact]
    public void Garbage_is_collected_when_the_cache_needs_the_memory()
    {
        Assert.False(
            Evaluate(nonCache: 300, cache: 58, garbage: 60, evicts: true).Collect,
            "the last full collection may have been a moment ago"
        );
        _clock.Advance(CacheAutotuner.GcTimeDivisor * Pause);
        Assert.True(Evaluate(nonCache: 300, cache: 58, garbage: 60, evicts: true).Collect);
        Assert.False(
            Evaluate(nonCache: 300, cache: 58, garbage: 60, evicts: true).Collect,
            "collections must not run twice in a row"
        );
    }

    [Fact]
    public void Garbage_is_collected_when_memory_use_is_too_high_even_with_an_empty_cache()
    {
        Evaluate(nonCache: 370, cache: 0, garbage: 60);
        _clock.Advance(CacheAutotuner.GcTimeDivisor * Pause);
        Assert.True(Evaluate(nonCache: 370, cache: 0, garbage: 60).Collect);
    }

    [Theory]
    [InlineData(380, false)]
    [InlineData(390, true)]
    public void Garbage_is_collected_sooner_near_the_target(long nonCache, bool sooner)
    {
        Evaluate(nonCache, cache: 0, garbage: 60);
        _clock.Advance(CacheAutotuner.GcTimeDivisorNearTarget * Pause);
        Assert.Equal(sooner, Evaluate(nonCache, cache: 0, garbage: 60).Collect);
    }

    [Theory]
    [InlineData(300, 20, 60, false)] // The cache has free space.
    [InlineData(300, 58, 60, false)] // The cache is full but is not evicting.
    [InlineData(300, 90, 60, false)] // The cache can shrink instead.
    [InlineData(100, 256, 60, true)] // The cache is already at its maximum size.
    [InlineData(300, 58, 10, true)] // There is little garbage.
    public void Harmless_garbage_does_not_trigger_a_collection(long nonCache, long cache, long garbage, bool evicts)
    {
        Evaluate(nonCache, cache, garbage, evicts: evicts);
        _clock.Advance(CacheAutotuner.GcTimeDivisor * Pause);
        Assert.False(Evaluate(nonCache, cache, garbage, evicts: evicts).Collect);
    }

    [Fact]
    public void An_automatic_full_collection_resets_the_collection_interval()
    {
        Evaluate(nonCache: 300, cache: 58, garbage: 60, collections: 1, evicts: true);
        _clock.Advance(CacheAutotuner.GcTimeDivisor * Pause);
        Assert.False(Evaluate(nonCache: 300, cache: 58, garbage: 60, collections: 2, evicts: true).Collect);
    }

    private long GetCacheLimit(long nonCache, long cache) => Evaluate(nonCache, cache, garbage: 0).CacheBytesMax;

    private (long CacheBytesMax, bool Collect) Evaluate(
        long nonCache,
        long cache,
        long garbage,
        int collections = 0,
        bool evicts = false
    ) =>
        _autotuner.Evaluate(
            new MemorySample((nonCache + cache) * MiB, cache * MiB, evicts, garbage * MiB, collections, Pause)
        );

    private sealed class ManualClock : TimeProvider
    {
        private long _now;

        public override long TimestampFrequency => TimeSpan.TicksPerSecond;

        public override long GetTimestamp() => _now;

        public void Advance(TimeSpan by) => _now += by.Ticks;
    }
}
