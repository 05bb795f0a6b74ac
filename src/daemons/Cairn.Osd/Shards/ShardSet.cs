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
    /// A description of how reads and commits are issued, including the reason if io_uring is not used.
    /// </summary>
    public string DiskIo { get; private set; } = "";

    /// <summary>Creates the shards, each with its own event loop.</summary>
    /// <param name="useIoUring">Whether each loop should get an io_uring, if the kernel allows it.</param>
    public void Start(int count, bool useIoUring, Func<EventLoop, int, Shard> create)
    {
        DiskIo = useIoUring ? "io_uring" : "threads (osd_io_uring is false)";
        var loops = new EventLoop[count];
        for (int i = 0; i < count; i++)
        {
            string name = string.Create(CultureInfo.InvariantCulture, $"shard-{i}");
            IoUringEventSource? ring = useIoUring ? TryCreateIoUring() : null;
            loops[i] = new EventLoop(name, ring);
        }

        _loops = loops;
        Progress = new PgShardTracker(count);
        _shards = [.. _loops.Select(create)];
    }

    /// <summary>
    /// Returns the loop for a new connection. Connections are spread over all loops, since each carries operations for
    /// all shards.
    /// </summary>
    public EventLoop GetNextLoop()
    {
        uint connectionNumber = Interlocked.Increment(ref _connections);
        return _loops[connectionNumber % (uint)_loops.Length];
    }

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

    /// <summary>Creates an io_uring. If that fails, it returns null and records why in <see cref="DiskIo"/>.</summary>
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

    private Task RunOnAllShardsAsync(Action<Shard> visit)
    {
        List<Task> visits = [];
        foreach (Shard shard in _shards)
        {
            visits.Add(RunOnShardAsync(shard, visit));
        }

        return Task.WhenAll(visits);
    }

    /// <summary>Runs an action on a shard's thread, after all work that was posted earlier.</summary>
    private static Task RunOnShardAsync(Shard shard, Action<Shard> visit)
    {
        var visited = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        var work = new CallbackWorkItem(current =>
        {
            visit(current);
            visited.SetResult();
        });

        shard.Post(work);
        return visited.Task;
    }
}
