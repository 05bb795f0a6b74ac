using System.Collections;
using System.Threading.Channels;
using Cairn.Client;
using Cairn.Client.Tests.Fakes;
using Cairn.Maps;
using Cairn.Maps.Namespaces;
using Cairn.Volumes.Directory;
using Cairn.Volumes.Writing;
using Microsoft.Extensions.Time.Testing;

namespace Cairn.Volumes.Tests;

/// <summary>Volumes on fake OSDs, with a clock that the test controls. No other client uses the volumes.</summary>
internal sealed class VolumeTestContext : IAsyncDisposable
{
    public static readonly TimeSpan Limit = Hang.Limit;

    /// <param name="queriesObjects">
    /// Whether the lock provider queries the cluster for existing objects instead of using those that the test specifies.
    /// </param>
    public VolumeTestContext(bool queriesObjects = false)
    {
        Cluster.Now = Time.GetUtcNow;
        Volumes = new FakeVolumeCluster(Writers, queriesObjects ? Cluster.Pool : null);
        Pool = new VolumePool(Cluster.Pool, Volumes, Time);
    }

    public FakeCluster Cluster { get; } = new();

    public VolumeClock Time { get; } = new();

    public FakeLockProvider Writers { get; } = new();

    public FakeVolumeCluster Volumes { get; }

    public VolumePool Pool { get; }

    /// <summary>The number of requests received by all OSDs.</summary>
    public int Requests => Cluster.Osds.Sum(static o => o.Received);

    public async Task<Volume> CreateAsync(long size, int objectSize = 64 << 10)
    {
        await Pool.CreateAsync("v", size, objectSize).WaitAsync(Limit);
        return await Pool.OpenAsync("v").WaitAsync(Limit);
    }

    public void SetOsdBehavior(Func<Cairn.Objects.Operations.OsdOp, FakeOsdAction> decide)
    {
        foreach (FakeOsd osd in Cluster.Osds)
        {
            osd.ChooseAction = decide;
        }
    }

    /// <summary>Advances the clock until a time-dependent task completes.</summary>
    public async Task AdvanceUntilAsync(Task condition)
    {
        using CancellationTokenSource limit = new(Limit);
        while (await Task.WhenAny(condition, Time.Delays.WaitToReadAsync(limit.Token).AsTask()) != condition)
        {
            Time.Advance(await Time.Delays.ReadAsync(limit.Token));
        }

        await condition;
    }

    public ValueTask DisposeAsync() => Cluster.DisposeAsync();
}

/// <summary>A fake clock that reports each delay that is started on it.</summary>
internal sealed class VolumeClock() : FakeTimeProvider(new DateTimeOffset(2026, 1, 1, 0, 0, 0, TimeSpan.Zero))
{
    private readonly Channel<TimeSpan> _delays = Channel.CreateUnbounded<TimeSpan>();

    public ChannelReader<TimeSpan> Delays => _delays.Reader;

    public override ITimer CreateTimer(TimerCallback callback, object? state, TimeSpan dueTime, TimeSpan period)
    {
        ITimer timer = base.CreateTimer(callback, state, dueTime, period);
        if (dueTime > TimeSpan.Zero && period <= TimeSpan.Zero)
        {
            _delays.Writer.TryWrite(dueTime);
        }

        return timer;
    }
}

/// <summary>A fake cluster whose trash never expires.</summary>
/// <param name="pool">The pool to query for objects, or null if the test specifies which objects exist.</param>
internal sealed class FakeVolumeCluster(FakeLockProvider writers, PoolContext? pool = null) : IVolumeMonitorClient
{
    private readonly Dictionary<string, TrashRecord> _trash = [];

    /// <summary>An action that another client performs just before a volume is moved to the trash.</summary>
    public Func<Task> BeforeTrash { get; set; } = static () => Task.CompletedTask;

    public IEnumerable<TrashRecord> Trash => _trash.Values;

    public IVolumeLockProvider GetLockProvider(string id, bool shares) =>
        pool is null ? writers : new FakeLockProvider { Data = VolumeNames.GetDataContext(pool, id) };

    public IVolumeMonitorClient WithPool(PoolContext other) => this;

    public async Task MoveToTrashAsync(StoredVolume volume, TimeSpan keep, CancellationToken cancellationToken)
    {
        await BeforeTrash();
        _trash.Add(volume.Record.Id, new TrashRecord(volume, DateTimeOffset.UnixEpoch, false));
    }

    public Task RestoreAsync(string id, CancellationToken cancellationToken) => Task.FromResult(_trash.Remove(id));

    public Task PurgeAsync(string id, CancellationToken cancellationToken) => Task.FromResult(_trash.Remove(id));

    public Task BreakLockAsync(string id, CancellationToken cancellationToken) => Task.CompletedTask;
}

/// <summary>A lock provider with no other writers unless the test adds one. No volume has objects before its first write.</summary>
internal sealed class FakeLockProvider : IVolumeLockProvider
{
    private TaskCompletionSource _lost = new(TaskCreationOptions.RunContinuationsAsynchronously);

    public string? OtherOwner { get; set; }

    /// <summary>The error with which acquiring the lock fails, or null if it succeeds.</summary>
    public CairnException? Outage { get; set; }

    public int AcquireCount { get; private set; }

    /// <summary>An action that runs while the lock is being acquired.</summary>
    public Func<Task> OnAcquire { get; set; } = static () => Task.CompletedTask;

    public int ReleaseCount { get; private set; }

    /// <summary>Completes when it is known which objects exist.</summary>
    public Task ObjectQueryGate { get; set; } = Task.CompletedTask;

    public bool HasOrphanedLock { get; set; }

    /// <summary>The volume's state in the map.</summary>
    public NamespaceState State { get; set; } = new(new NamespaceId(1, "volume:v"));

    public HashSet<string> Objects { get; } = [];

    /// <summary>The pool to query for objects, or null to use <see cref="Objects"/>.</summary>
    public PoolContext? Data { get; init; }

    /// <summary>Makes the current owner lose the lock. The next owner is unaffected.</summary>
    public void SimulateTakeover() =>
        Interlocked.Exchange(ref _lost, new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously)).SetResult();

    public async Task<(Epoch Since, BitArray Exist)> AcquireAsync(IReadOnlyList<string> names, Func<NamespaceState, string?>? refusalReason)
    {
        AcquireCount++;
        await OnAcquire();
        await ObjectQueryGate;
        return Outage is { } outage ? throw outage : (Epoch.None, await FindObjectsAsync(names));
    }

    public Task<BitArray> FindObjectsAsync(IReadOnlyList<string> names) =>
        Data?.FindObjectsAsync(names, CancellationToken.None) ?? Task.FromResult(new BitArray([.. names.Select(Objects.Contains)]));

    public Task ReleaseAsync(bool mayReconnect)
    {
        ReleaseCount++;
        return Task.CompletedTask;
    }

    public void Unregister()
    {
    }

    public Task WaitUntilLostAsync(Epoch since, CancellationToken cancellationToken) => _lost.Task.WaitAsync(cancellationToken);
}
