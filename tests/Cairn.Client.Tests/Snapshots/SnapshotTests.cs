using Cairn.Client.Objecter;
using Cairn.Client.Tests.Fakes;

namespace Cairn.Client.Tests.Snapshots;

public sealed class SnapshotTests
{
    private static readonly TimeSpan WaitTimeout = Hang.Limit;

    [Fact]
    public async Task A_snapshot_can_be_read_listed_and_restored()
    {
        await using FakeCluster cluster = new();
        PoolContext pool = cluster.Pool.WithNamespace("mine");
        await pool.WriteFullAsync("kept", "1"u8.ToArray()).WaitAsync(WaitTimeout);
        await pool.WriteFullAsync("changed", "1"u8.ToArray()).WaitAsync(WaitTimeout);
        SnapshotInfo first = await pool.CreateSnapshotAsync().WaitAsync(WaitTimeout);
        await pool.WriteFullAsync("changed", "2"u8.ToArray()).WaitAsync(WaitTimeout);
        await pool.WriteFullAsync("new", "2"u8.ToArray()).WaitAsync(WaitTimeout);

        PoolContext atSnapshot = pool.AtSnapshot(first.Id);
        Assert.Equal("1"u8.ToArray(), await atSnapshot.ReadAsync("changed").WaitAsync(WaitTimeout));
        await Assert.ThrowsAsync<ObjectNotFoundException>(() => atSnapshot.ReadAsync("new").WaitAsync(WaitTimeout));
        Assert.Equal(
            ["changed", "kept"],
            (await atSnapshot.ListObjectsAsync().ToListAsync()).Select(static o => o.Name).Order(StringComparer.Ordinal)
        );
        Assert.Equal(
            ["changed", "new"],
            (await pool.ListChangesAsync(first.Id).ToListAsync()).Order(StringComparer.Ordinal)
        );

        await pool.RestoreAsync("changed", first.Id).WaitAsync(WaitTimeout);
        await pool.RestoreAsync("new", first.Id).WaitAsync(WaitTimeout);
        Assert.Equal("1"u8.ToArray(), await pool.ReadAsync("changed").WaitAsync(WaitTimeout));
        await Assert.ThrowsAsync<ObjectNotFoundException>(() => pool.ReadAsync("new").WaitAsync(WaitTimeout));

        // OSDs compare versions, not contents.
        Assert.Equal(["changed"], await pool.ListChangesAsync(first.Id).ToListAsync());

        await pool.RemoveSnapshotsAsync([first.Id, 999]).WaitAsync(WaitTimeout);
        Assert.Empty(pool.GetSnapshots());
        await Assert.ThrowsAsync<SnapshotNotFoundException>(() => atSnapshot.ReadAsync("kept").WaitAsync(WaitTimeout));
    }

    [Fact]
    public async Task A_possibly_inconsistent_snapshot_is_discarded()
    {
        await using FakeCluster cluster = new();
        cluster.Objects.PausesToLose = 1;
        SnapshotInfo created = await cluster.Pool.CreateSnapshotAsync().WaitAsync(WaitTimeout);
        Assert.Equal(2, created.Id);
        Assert.Equal([created], cluster.Pool.GetSnapshots());

        cluster.Objects.PausesToLose = int.MaxValue;
        await Assert.ThrowsAsync<CairnException>(() => cluster.Pool.CreateSnapshotAsync().WaitAsync(WaitTimeout));
        Assert.Equal([created], cluster.Pool.GetSnapshots());
    }

    [Fact]
    public async Task A_snapshot_is_not_queued_behind_the_writes_of_its_own_client()
    {
        await using FakeCluster cluster = new(options: new ObjecterOptions { MaxInFlightOps = 1 });
        foreach (FakeOsd osd in cluster.Osds)
        {
            osd.ChooseAction = static op => op.IsWrite ? FakeOsdAction.Ignore : FakeOsdAction.Reply;
        }

        using CancellationTokenSource cancel = new();
        Task held = cluster.Pool.WriteFullAsync("a", "1"u8.ToArray(), cancel.Token);
        await cluster.Pool.CreateSnapshotAsync().WaitAsync(WaitTimeout);
        await cancel.CancelAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => held);
    }

    [Fact]
    public async Task A_write_to_a_snapshot_fails_without_sending_anything()
    {
        await using FakeCluster cluster = new();
        SnapshotInfo snapshot = await cluster.Pool.CreateSnapshotAsync().WaitAsync(WaitTimeout);
        PoolContext atSnapshot = cluster.Pool.AtSnapshot(snapshot.Id).WithNamespace("other");
        Assert.Equal(snapshot.Id, atSnapshot.Snapshot);
        int received = cluster.Osds.Sum(static o => o.Received);
        await Assert.ThrowsAsync<InvalidOperationException>(() =>
            atSnapshot.WriteFullAsync("a", "1"u8.ToArray()).WaitAsync(WaitTimeout)
        );
        await Assert.ThrowsAsync<InvalidOperationException>(() =>
            atSnapshot.OperateAsync("a", new ObjectOperation().AssertExists().Remove()).WaitAsync(WaitTimeout)
        );
        Assert.Equal(received, cluster.Osds.Sum(static o => o.Received));
    }

    [Fact]
    public async Task A_striped_file_is_restored_completely()
    {
        await using FakeCluster cluster = new();
        byte[] old = [.. Enumerable.Range(0, (9 << 20) + 5).Select(static i => (byte)(i >> 12))];
        StripedObject file = new(cluster.Pool, "file");
        await file.UploadAsync(new MemoryStream(old)).WaitAsync(WaitTimeout);
        SnapshotInfo snapshot = await cluster.Pool.CreateSnapshotAsync().WaitAsync(WaitTimeout);
        await file.UploadAsync(new MemoryStream(new byte[5 << 20])).WaitAsync(WaitTimeout);
        await file.RestoreAsync(snapshot.Id).WaitAsync(WaitTimeout);
        MemoryStream back = new();
        await file.DownloadToAsync(back).WaitAsync(WaitTimeout);
        Assert.True(old.AsSpan().SequenceEqual(back.ToArray()));

        StripedObject later = new(cluster.Pool, "later");
        await later.UploadAsync(new MemoryStream(old)).WaitAsync(WaitTimeout);
        await later.RestoreAsync(snapshot.Id).WaitAsync(WaitTimeout);
        await Assert.ThrowsAsync<ObjectNotFoundException>(() => later.StatAsync().WaitAsync(WaitTimeout));
    }

    [Theory]
    [InlineData(5)]
    [InlineData(5 << 20)]
    public async Task A_restored_file_has_exactly_the_xattrs_of_the_snapshot(int size)
    {
        await using FakeCluster cluster = new();
        StripedObject file = new(cluster.Pool, "file");
        await file.UploadAsync(new MemoryStream(new byte[size]), new Dictionary<string, byte[]> { ["kept"] = [1] })
            .WaitAsync(WaitTimeout);
        SnapshotInfo snapshot = await cluster.Pool.CreateSnapshotAsync().WaitAsync(WaitTimeout);
        await file.UploadAsync(
                new MemoryStream(new byte[6 << 20]),
                new Dictionary<string, byte[]> { ["kept"] = [2], ["new"] = [2] }
            )
            .WaitAsync(WaitTimeout);
        await file.RestoreAsync(snapshot.Id).WaitAsync(WaitTimeout);
        StripedInfo info = await file.StatAsync().WaitAsync(WaitTimeout);
        Assert.Equal(size, info.Size);
        Assert.Equal([1], Assert.Single(info.Xattrs, static x => x.Key == "kept").Value);
        Assert.Single(info.Xattrs);
    }
}
