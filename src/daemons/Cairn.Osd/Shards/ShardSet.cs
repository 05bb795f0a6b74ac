using System.Globalization;
using Cairn.Maps;
using Cairn.Messaging.DataPlane.Loops;
using Cairn.Pg.Hosting;
using Cairn.Store.Rings;

namespace Cairn.Osd.Shards;

/// <summary>The shards of an OSD, and the assignment of PGs to them.</summary>
internal sealed class ShardSet
{
    private Shard[] _shards = [];
    private EventLoop[] _loops = [];
    private uint _connections;

    public IReadOnlyList<Shard> All => _shards;

    /// <summary>The map epoch that each shard has reached.</summary>
    public PgShardTracker Progress { get; private set; } = new(1);

    /// <summary>
    /// A description of how small reads and commits are issued, including the reason if io_uring is not used.
    /// </summary>
    public string DiskIo { get; private set; } = "";

    /// <summary>Creates the shards, each with its own event loop.</summary>
    /// <param name="useIoUring">Whether each loop should get an io_uring, if the kernel allows it.</param>
    public void Start(int count, bool useIoUring, Func<EventLoop, int, Shard> create)
    {
        DiskIo = useIoUring ? "io_uring" : "threads (osd_io_uring is false)";
        _loops =
        [
            .. Enumerable
                .Range(0, count)
                .Select(i => new EventLoop(
                    string.Create(CultureInfo.InvariantCulture, $"shard-{i}"),
                    useIoUring ? TryCreateIoUring() : null
                )),
        ];
        Progress = new PgShardTracker(count);
        _shards = [.. _loops.Select(create)];
    }

    /// <summary>
    /// Returns the loop for a new connection. Connections are spread over all loops, since each carries operations for
    /// all shards.
    /// </summary>
    public EventLoop GetNextLoop() => _loops[Interlocked.Increment(ref _connections) % (uint)_loops.Length];

    public Shard GetShard(PgId pg) => _shards[Progress.GetShard(pg)];

    public void PostToAllShards(ShardWorkItem work)
    {
        foreach (Shard shard in _shards)
        {
            shard.Post(work);
        }
    }

    /// <summary>Completes when the shards have processed all previously posted work.</summary>
    public Task DrainAsync() => RunOnAllShardsAsync(static _ => { });

    /// <summary>Drains the shards and then stops them. The store can be closed afterwards.</summary>
    public Task StopAsync() => RunOnAllShardsAsync(static shard => shard.Stop());

    private IoUringEventSource? TryCreateIoUring()
    {
        try
        {
            return new IoUringEventSource(new IoUringDiskRing());
        }
        catch (IOException e)
        {
            DiskIo = $"threads ({e.Message})";
            return null;
        }
    }

    private Task RunOnAllShardsAsync(Action<Shard> visit) =>
        Task.WhenAll(
            _shards.Select(shard =>
            {
                var visited = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
                shard.Post(
                    new CallbackWorkItem(s =>
                    {
                        visit(s);
                        visited.SetResult();
                    })
                );
                return visited.Task;
            })
        );
}
