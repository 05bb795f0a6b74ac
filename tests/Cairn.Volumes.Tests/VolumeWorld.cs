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

/// <summary>Volumes on fake OSDs, with a clock that the test moves. Every volume is the test's own.</summary>
internal sealed class VolumeWorld : IAsyncDisposable
{
    public static readonly TimeSpan Limit = Hang.Limit;

    /// <param name="looksForObjects">Writers find what there is, rather than what the test says.</param>
    public VolumeWorld(bool looksForObjects = false)
    {
        Cluster.Now = Time.GetUtcNow;
        Volumes = new FakeVolumeCluster(Writers, looksForObjects ? Cluster.Pool : null);
        Pool = new VolumePool(Cluster.Pool, Volumes, Time);
    }

    public FakeCluster Cluster { get; } = new();

    public VolumeClock Time { get; } = new();

    public FakeWriters Writers { get; } = new();

    public FakeVolumeCluster Volumes { get; }

    public VolumePool Pool { get; }

    /// <summary>Requests that came to all OSDs.</summary>
    public int Requests => Cluster.Osds.Sum(static o => o.Received);

    public async Task<Volume> CreateAsync(long size, int objectSize = 64 << 10)
    {
        await Pool.CreateAsync("v", size, objectSize).WaitAsync(Limit);
        return await Pool.OpenAsync("v").WaitAsync(Limit);
    }

    public void DecideAll(Func<Cairn.Objects.Operations.OsdOp, Fate> decide)
    {
        foreach (FakeOsd osd in Cluster.Osds)
        {
            osd.Decide = decide;
        }
    }

    /// <summary>Moves the clock until something has happened that needs time.</summary>
    public async Task AdvanceUntilAsync(Task happened)
    {
        using CancellationTokenSource limit = new(Limit);
        while (await Task.WhenAny(happened, Time.Delays.WaitToReadAsync(limit.Token).AsTask()) != happened)
        {
            Time.Advance(await Time.Delays.ReadAsync(limit.Token));
        }

        await happened;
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

/// <summary>A trash that keeps all.</summary>
/// <param name="pool">Where to look for objects; null: the test says what there is.</param>
internal sealed class FakeVolumeCluster(FakeWriters writers, PoolContext? pool = null) : IVolumeCluster
{
    private readonly Dictionary<string, TrashRecord> _trash = [];

    /// <summary>What somebody else does just before a volume gets into the trash.</summary>
    public Func<Task> BeforeTrash { get; set; } = static () => Task.CompletedTask;

    public IEnumerable<TrashRecord> Trash => _trash.Values;

    public IVolumeWriters WritersOf(string id, bool shares) =>
        pool is null ? writers : new FakeWriters { Data = VolumeNames.DataOf(pool, id) };

    public IVolumeCluster InPool(PoolContext other) => this;

    public async Task TrashAsync(StoredVolume volume, TimeSpan keep, CancellationToken cancellationToken)
    {
        await BeforeTrash();
        _trash.Add(volume.Record.Id, new TrashRecord(volume, DateTimeOffset.UnixEpoch, false));
    }

    public Task RestoreAsync(string id, CancellationToken cancellationToken) => Task.FromResult(_trash.Remove(id));

    public Task PurgeAsync(string id, CancellationToken cancellationToken) => Task.FromResult(_trash.Remove(id));

    public Task FenceOffAsync(string id, CancellationToken cancellationToken) => Task.CompletedTask;
}

/// <summary>Nobody else writes, until the test says so. No volume has objects before its first write.</summary>
internal sealed class FakeWriters : IVolumeWriters
{
    private TaskCompletionSource _lost = new(TaskCreationOptions.RunContinuationsAsynchronously);

    public string? OtherWriter { get; set; }

    /// <summary>Why nobody can say who writes; null: somebody can.</summary>
    public CairnException? Outage { get; set; }

    public int Taken { get; private set; }

    /// <summary>What happens while somebody takes a volume.</summary>
    public Func<Task> Taking { get; set; } = static () => Task.CompletedTask;

    public int Released { get; private set; }

    /// <summary>Completes when it is known which objects exist.</summary>
    public Task Answering { get; set; } = Task.CompletedTask;

    public bool IsLeftTaken { get; set; }

    /// <summary>What the map says.</summary>
    public NamespaceState State { get; set; } = new(new NamespaceId(1, "volume:v"));

    public HashSet<string> Objects { get; } = [];

    /// <summary>Where to look for objects; null: <see cref="Objects"/> are all.</summary>
    public PoolContext? Data { get; init; }

    /// <summary>Whoever has it loses it; who takes it next does not.</summary>
    public void Lose() =>
        Interlocked.Exchange(ref _lost, new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously)).SetResult();

    public async Task<(Epoch Since, BitArray Exist)> TakeAsync(IReadOnlyList<string> names, Func<NamespaceState, string?>? objection)
    {
        Taken++;
        await Taking();
        await Answering;
        return Outage is { } outage ? throw outage : (Epoch.None, await FindAsync(names));
    }

    public Task<BitArray> FindAsync(IReadOnlyList<string> names) =>
        Data?.FindObjectsAsync(names, CancellationToken.None) ?? Task.FromResult(new BitArray([.. names.Select(Objects.Contains)]));

    public Task ReleaseAsync(bool mayReturn)
    {
        Released++;
        return Task.CompletedTask;
    }

    public void LetGo()
    {
    }

    public Task WhenLostAsync(Epoch since, CancellationToken cancellationToken) => _lost.Task.WaitAsync(cancellationToken);
}
