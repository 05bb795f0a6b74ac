using System.Buffers.Binary;
using Cairn.Client;
using Cairn.Simulation.Checkers;
using Cairn.Simulation.Clients;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Workloads;

/// <summary>
/// Runs the client library's locks, watches and counters in processes that are frozen and killed. Holders keep writing
/// after they have lost a lock, and watchers are sometimes slower than a notification's timeout.
/// <see cref="LeaseHistory"/> judges the outcome.
/// </summary>
public sealed class LeaseWorkload(int clients, long meanInterruptionUs) : IWorkload, IChecker
{
    private const string CounterKey = "counter";

    private static readonly string[] Names = ["a", "b"];

    private readonly LeaseHistory _history = new();
    private readonly List<ClientProcess> _processes = [];
    private readonly List<OpenWatch> _watches = [];
    private SimCluster _cluster = null!;
    private SeededRandom _random = null!;
    private long _untilUs;

    public int Operations => _history.Operations;

    private long NowUs => _cluster.Events.NowUs;

    private bool HasOmap => _cluster.Options.DataShards == 0;

    public void Start(SimCluster simCluster, SeededRandom random, long pool, long untilUs)
    {
        _cluster = simCluster;
        _random = random;
        _untilUs = untilUs;
        for (int i = 0; i < clients; i++)
        {
            ClientProcess process = StartProcess();
            _processes.Add(process);
        }

        ScheduleInterruption();
    }

    public void Finish(SimCluster simCluster, long pool)
    {
        ClientProcess auditor = simCluster.AddClient();
        auditor.Start(() => AuditAsync(auditor));
    }

    public IEnumerable<Violation> Check(SimCluster simCluster) => _history.Check();

    private static Task<PoolContext> OpenAsync(ClientProcess process) => process.Client.OpenPoolAsync("sim");

    private static byte[] Encode(int value) => BitConverter.GetBytes(value);

    /// <summary>Locks, notifies and checks each object, and then ends all watches.</summary>
    private async Task AuditAsync(ClientProcess auditor)
    {
        PoolContext pool = await OpenAsync(auditor);

        // After this delay, every watcher whose watch has expired has noticed it.
        await auditor.DelayAsync(6_000_000);
        foreach (string name in Names)
        {
            // This lock is granted only if the locks of dead holders expire.
            await using IObjectLock held = await pool.LockAsync(name);
            await NotifyAsync(pool, name, TimeSpan.FromSeconds(60), isFinal: true);

            byte[] data = await pool.ReadAsync(name);
            long counter = 0;
            if (HasOmap)
            {
                counter = await pool.AddOmapAsync(name, CounterKey, 0);
            }

            _history.CheckObject(name, data, counter);
        }

        foreach (OpenWatch open in _watches)
        {
            open.Record.Process.Start(() => open.Watch.DisposeAsync().AsTask());
        }
    }

    private ClientProcess StartProcess()
    {
        ClientProcess process = _cluster.AddClient();
        Repeat(process, maxGapUs: 1_000_000, HoldLockAsync);
        Repeat(process, maxGapUs: 2_000_000, (_, pool, name) => NotifyWithRandomTimeoutAsync(pool, name));
        Repeat(process, maxGapUs: 1_500_000, (_, pool, name) => CountAsync(pool, name));
        Repeat(process, maxGapUs: 500_000, WatchAsync);
        return process;
    }

    /// <summary>Runs an action on a random object at random intervals, until the workload ends.</summary>
    private void Repeat(ClientProcess process, long maxGapUs, Func<ClientProcess, PoolContext, string, Task> run)
    {
        process.Start(async () =>
        {
            while (NowUs < _untilUs)
            {
                await process.DelayAsync(_random.NextInRange(1_000, maxGapUs));
                try
                {
                    PoolContext pool = await OpenAsync(process);
                    string name = _random.Pick(Names);
                    await run(process, pool, name);
                }
                catch (CairnException e) when (e.IsTransient || e is ObjectNotFoundException)
                {
                    _cluster.Trace($"client.{process.Number}: {e.Message}");
                }
            }
        });
    }

    private void ScheduleInterruption()
    {
        long delayUs = _random.NextInRange(0, 2 * meanInterruptionUs);
        _cluster.Events.Schedule(delayUs, InterruptProcess);
    }

    /// <summary>Kills and replaces a random process, or freezes it for a while.</summary>
    private void InterruptProcess()
    {
        int index = _random.NextBelow(clients);
        ClientProcess process = _processes[index];
        if (NowUs >= _untilUs)
        {
            return;
        }

        ScheduleInterruption();
        if (_random.NextBool(0.25))
        {
            _cluster.Trace($"client.{process.Number}: killed");
            process.Kill();
            _processes[index] = StartProcess();
        }
        else if (!process.IsFrozen)
        {
            _cluster.Trace($"client.{process.Number}: frozen");
            process.Freeze();
            _cluster.Events.Schedule(_random.NextInRange(100_000, 6_000_000), process.Thaw);
        }
    }

    /// <summary>
    /// Tries to lock an object, and writes to it for a while. If another holder has the lock, this occasionally breaks
    /// it instead.
    /// </summary>
    private async Task HoldLockAsync(ClientProcess process, PoolContext pool, string name)
    {
        LockOptions options = PickLockOptions();
        await using IObjectLock? held = await pool.TryLockAsync(name, options);
        if (held is null)
        {
            if (_random.NextBool(0.04))
            {
                await BreakLockAsync(pool, name);
            }

            return;
        }

        _cluster.Trace($"client.{process.Number}: holds {name} as {held.Id:x16} since {held.FencingToken}, {options}");
        var holder = new LeaseHistory.Holder(process, name, held, SharedTag: options.Shared ? options.Tag : null);
        _history.AddHolder(holder);

        long writes = _random.NextInRange(0, 8);
        for (int i = 0; i < writes && NowUs < _untilUs; i++)
        {
            await process.DelayAsync(_random.NextInRange(1_000, 900_000));
            await WriteGuardedAsync(pool, holder);
        }
    }

    private LockOptions PickLockOptions()
    {
        bool isShared = _random.NextBool(0.3);
        string tag = isShared ? _random.Pick(["x", "x", "y"]) : "";
        bool renews = _random.NextBool(0.9);
        long maxLeaseMs = _random.NextBool(0.5) ? 2_000 : 12_000;
        long leaseMs = _random.NextInRange(1_000, maxLeaseMs);
        return new LockOptions
        {
            Shared = isShared,
            Tag = tag,
            AutoRenew = renews,
            Lease = TimeSpan.FromMilliseconds(leaseMs),
        };
    }

    private async Task BreakLockAsync(PoolContext pool, string name)
    {
        IReadOnlyList<LockInfo> locks = await pool.ListLocksAsync(name);
        if (locks.Count > 0)
        {
            _history.Broken.Add(locks[0].Id);
            await pool.BreakLockAsync(name, locks[0].Id);
        }
    }

    /// <summary>
    /// Appends the ID of a new write to the object, on the condition that the holder still has the lock.
    /// </summary>
    private async Task WriteGuardedAsync(PoolContext pool, LeaseHistory.Holder holder)
    {
        LeaseHistory.Write write = _history.AddWrite(holder);
        try
        {
            ObjectOperation append = new ObjectOperation().AssertLock(holder.Lock).Append(Encode(write.Id));
            OperationResult result = await pool.OperateAsync(holder.Name, append);
            write.Version = result.Version;
        }
        catch (LockLostException)
        {
            write.IsRefused = true;
            _cluster.Coverage.Count("path", "write of a former holder refused");
        }
    }

    private async Task CountAsync(PoolContext pool, string name)
    {
        if (!HasOmap)
        {
            return;
        }

        _history.Increments[name] = _history.Increments.GetValueOrDefault(name) + 1;
        long sum = await pool.AddOmapAsync(name, CounterKey, 1);
        _history.AddSum(name, sum);
    }

    private Task NotifyWithRandomTimeoutAsync(PoolContext pool, string name)
    {
        TimeSpan timeout = TimeSpan.FromMilliseconds(_random.NextInRange(100, 4_000));
        return NotifyAsync(pool, name, timeout, isFinal: false);
    }

    private async Task NotifyAsync(PoolContext pool, string name, TimeSpan timeout, bool isFinal)
    {
        LeaseHistory.Notification sent = _history.AddNotification(name, NowUs, isFinal);
        sent.Result = await pool.NotifyAsync(name, Encode(sent.Id), timeout);
        _cluster.Trace(
            $"notification {sent.Id} on {name}: {sent.Result.Replies.Count} replies, "
                + $"{sent.Result.TimedOut.Count} timed out"
        );
    }

    /// <summary>Watches an object. If the process already does, it occasionally ends that watch instead.</summary>
    private async Task WatchAsync(ClientProcess process, PoolContext pool, string name)
    {
        int index = _watches.FindIndex(w => w.Record.Process == process && w.Record.Name == name);
        if (index >= 0)
        {
            if (_random.NextBool(0.01))
            {
                OpenWatch ended = _watches[index];
                _watches.RemoveAt(index);
                ended.Record.IsEnded = true;
                await ended.Watch.DisposeAsync();
            }

            return;
        }

        TimeSpan timeout = TimeSpan.FromMilliseconds(_random.NextInRange(1_000, 12_000));
        IObjectWatch watch = await pool.WatchAsync(name, timeout);
        LeaseHistory.Watch record = _history.AddWatch(process, name, NowUs);
        _watches.Add(new OpenWatch(watch, record));

        // The consumer runs until the watch ends, and records its own failure.
        _ = ConsumeAsync(watch, record);
    }

    private async Task ConsumeAsync(IObjectWatch watch, LeaseHistory.Watch record)
    {
        try
        {
            await foreach (WatchEvent next in watch)
            {
                RecordEvent(record, next);

                bool isSlow = _random.NextBool(0.05) && NowUs < _untilUs;
                long delayUs = isSlow ? _random.NextInRange(0, 2_000_000) : 0;
                await record.Process.DelayAsync(delayUs);
                next.Acknowledge(Encode(record.Id));
            }
        }
        catch (Exception e)
        {
            _history.Fail("a watch survives", e.ToString());
        }
    }

    private void RecordEvent(LeaseHistory.Watch record, WatchEvent received)
    {
        if (received.IsMissed)
        {
            _cluster.Trace($"watch {record.Id}: missed");
            _cluster.Coverage.Count("path", "notifications reported as missed");
            _history.Deliver(record, id: null, NowUs);
            return;
        }

        int id = BinaryPrimitives.ReadInt32LittleEndian(received.Payload.Span);
        _cluster.Trace($"watch {record.Id}: {id}");
        _cluster.Coverage.Count("path", "notification delivered");
        _history.Deliver(record, id, NowUs);
    }

    /// <summary>A watch of the client library, and what the history knows about it.</summary>
    private readonly record struct OpenWatch(IObjectWatch Watch, LeaseHistory.Watch Record);
}
