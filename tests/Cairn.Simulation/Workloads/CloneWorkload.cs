using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Objects.Operations;
using Cairn.Simulation.Checkers;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Workloads;

/// <summary>
/// A chain of volumes, each cloned from a snapshot of the previous one. Hosts that crash from time to time write to both parent and clone
/// until the clone is flattened. The snapshot is then removed, and after a while the clone becomes the next parent.
/// </summary>
public sealed class CloneWorkload(int objects) : IWorkload, IChecker
{
    private const long TickUs = 250_000;
    private const double CrashShare = 0.03;

    /// <summary>The probability of cloning the newest volume on each tick at which that is possible.</summary>
    private const double CloneShare = 0.1;

    private readonly List<CloneModel> _volumes = [];
    private readonly List<Violation> _violations = [];

    /// <summary>The host of the newest volume is last. The host of its parent precedes it for as long as the snapshot exists.</summary>
    private readonly List<CloneHost> _hosts = [];

    private SimCluster _simCluster = null!;
    private SeededRandom _random = null!;
    private long _untilUs;
    private ulong _snapshot;
    private bool _isCommandPending;

    public void Start(SimCluster simCluster, SeededRandom random, long pool, long untilUs)
    {
        (_simCluster, _random, _untilUs) = (simCluster, random, untilUs);
        Add(new CloneModel(pool, objects));
        simCluster.Events.Schedule(2_000_000, Tick);
    }

    /// <summary>Verifies that every volume is still correct, although most of the snapshots have long been removed.</summary>
    public void Finish(SimCluster simCluster, long pool)
    {
        SimClient reader = simCluster.AddClient();
        _volumes.ForEach(volume => new CloneHost(simCluster, _random, this, volume, reader, _untilUs).ReadAll());
    }

    public IEnumerable<Violation> Check(SimCluster simCluster) => _violations;

    internal void ReportViolation(string what, string details) => _violations.Add(new Violation(what, details));

    internal void ReportFailure(string what, OsdOpReply reply) =>
        ReportViolation("operations on clones succeed", $"{what} failed with {reply.Status} {reply.Message}");

    private void Add(CloneModel volume)
    {
        _volumes.Add(volume);
        _hosts.Add(StartHost(volume));
    }

    private CloneHost StartHost(CloneModel volume)
    {
        var host = new CloneHost(_simCluster, _random.Fork(), this, volume, _simCluster.AddClient(), _untilUs);
        _simCluster.Trace($"client.{host.Client.Number}: opens {volume.Id}");
        _simCluster.Events.Schedule(_random.NextInRange(0, 1_000_000), host.Open);
        return host;
    }

    private void Restart(int host)
    {
        _hosts[host].Client.Kill();
        _hosts[host] = StartHost(_hosts[host].Volume);
    }

    private void Tick()
    {
        if (_simCluster.Events.NowUs >= _untilUs)
        {
            return;
        }

        _simCluster.Events.Schedule(TickUs, Tick);
        for (int i = 0; i < _hosts.Count; i++)
        {
            if (_hosts[i].Client.IsBlocklisted || _random.NextBool(CrashShare))
            {
                Restart(i);
            }
        }

        CloneModel newest = _volumes[^1];
        if (_isCommandPending || newest.Parent is not null)
        {
            return;
        }

        if (_hosts.Count > 1)
        {
            RemoveSnapshot(_hosts[0].Volume);
        }
        else if (!newest.IsFrozen)
        {
            newest.IsFrozen = _random.NextBool(CloneShare);
        }
        else if (_hosts[0].IsIdle)
        {
            Clone(newest);
        }
    }

    private void Clone(CloneModel parent)
    {
        _isCommandPending = true;
        _simCluster.Monitor.Submit(
            new Command { SnapshotCreate = new SnapshotCreate { Namespaces = { GetNamespaceName(parent) } } }, result =>
        {
            _isCommandPending = false;
            if (result.Status == CommandStatus.Ok)
            {
                _simCluster.Trace($"mon: snapshot {result.Snapshot} of {parent.Id} is cloned");
                (_snapshot, parent.ThawEpoch, parent.IsFrozen) = (result.Snapshot, new Epoch(result.Epoch), false);
                Add(parent.CloneAt(_snapshot));
            }
        });
    }

    private void RemoveSnapshot(CloneModel parent)
    {
        _isCommandPending = true;
        var remove = new SnapshotRemove { Namespace = GetNamespaceName(parent), Snapshots = { _snapshot } };
        _simCluster.Monitor.Submit(new Command { SnapshotRemove = remove }, result =>
        {
            _isCommandPending = false;
            if (result.Status == CommandStatus.Ok)
            {
                _simCluster.Coverage.Count("path", "clone outlives its parent's snapshot");
                _hosts[0].Client.Kill();
                _hosts.RemoveAt(0);
                if (_random.NextBool(0.5))
                {
                    Restart(0); // Only a process that never had the parent open removes the objects that masked it.
                }
            }
        });
    }

    private static NamespaceName GetNamespaceName(CloneModel volume) => new() { Pool = volume.Id.Pool, Namespace = volume.Id.Name };
}
