using Cairn.Buckets.Index;

namespace Cairn.S3.Tests;

public sealed class UserUsageCacheTests
{
    private readonly LaterClock _time = new();
    private readonly List<TaskCompletionSource<BucketUsage>> _scans = [];
    private readonly UserUsageCache _cache;

    public UserUsageCacheTests() => _cache = new(_time, user => _cache!.RefreshAsync(user, "a", () =>
            {
                _scans.Add(new());
                return _scans[^1].Task;
            }));

    [Fact]
    public async Task Requests_share_one_scan_and_a_slow_scan_does_not_hide_a_later_commit()
    {
        Task<BucketUsage>[] requests =
        [
            .. Enumerable.Range(0, 100).Select(_ => _cache.GetOthersAsync("alice", "b", default)),
        ];
        _time.Later += TimeSpan.FromHours(1);
        await _cache.RefreshAsync("alice", "a", static () => Task.FromResult(new BucketUsage(1, 6)));
        Task<BucketUsage> late = _cache.GetOthersAsync("alice", "b", default);
        Assert.Single(_scans).SetResult(default);

        Assert.All(await Task.WhenAll([.. requests, late]).WaitAsync(Hang.Limit), static usage =>
            Assert.Equal(new(1, 6), usage)
        );
    }

    [Fact]
    public async Task A_scan_is_repeated_after_a_failure_and_after_it_has_expired()
    {
        Task<BucketUsage> failing = _cache.GetOthersAsync("alice", "b", default);
        _scans[0].SetException(new IOException());
        await Assert.ThrowsAsync<IOException>(() => failing);
        foreach (int round in (int[])[1, 2])
        {
            Task<BucketUsage> request = _cache.GetOthersAsync("alice", "b", default);
            _scans[round].SetResult(new(round, 0));
            Assert.Equal(round, (await request).Objects);
            _time.Later += TimeSpan.FromSeconds(11);
        }
    }
}
