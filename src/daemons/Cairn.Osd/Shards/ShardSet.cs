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

    /// <summary>Which map each shard has reached.</summary>
    public PgShards Progress { get; private set; } = new(1);

    /// <summary>Says how small reads and commits reach the disk. If io_uring is not used, it also says why.</summary>
    public string DiskIo { get; private set; } = "";

    /// <summary>Creates the shards, each with its own event loop.</summary>
    /// <param name="usesRings">Whether each loop should get an io_uring, if the kernel allows it.</param>
    public void Start(int count, bool usesRings, Func<EventLoop, int, Shard> create)
    {
        DiskIo = usesRings ? "io_uring" : "threads (osd_io_uring is false)";
        _loops =
        [
            .. Enumerable.Range(0, count).Select(i => new EventLoop(
                string.Create(CultureInfo.InvariantCulture, $"shard-{i}"), usesRings ? TryMakeRing() : null)),
        ];
        Progress = new PgShards(count);
        _shards = [.. _loops.Select(create)];
    }

    /// <summary>
    /// The loop for a new connection. Connections are spread over all loops, since each carries operations for all shards.
    /// </summary>
    public EventLoop NextLoop() => _loops[Interlocked.Increment(ref _connections) % (uint)_loops.Length];

    public Shard Of(PgId pg) => _shards[Progress.Of(pg)];

    public void PostAll(ShardWork work)
    {
        foreach (Shard shard in _shards)
        {
            shard.Post(work);
        }
    }

    /// <summary>Completes when the shards have done everything that was posted to them before.</summary>
    public Task RestAsync() => VisitAsync(static _ => { });

    /// <summary>Has the shards finish what was posted to them, and then do nothing more. After that their store can be closed.</summary>
    public Task StopAsync() => VisitAsync(static shard => shard.Stop());

    private LoopRing? TryMakeRing()
    {
        try
        {
            return new LoopRing(new KernelRing());
        }
        catch (IOException e)
        {
            DiskIo = $"threads ({e.Message})";
            return null;
        }
    }

    private Task VisitAsync(Action<Shard> visit) => Task.WhenAll(_shards.Select(shard =>
    {
        var visited = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        shard.Post(new QueryWork(s =>
        {
            visit(s);
            visited.SetResult();
        }));
        return visited.Task;
    }));
}
