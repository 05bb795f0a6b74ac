using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Objects.Operations;
using Cairn.Simulation.Chance;
using Cairn.Simulation.Checkers;
using Cairn.Simulation.Cluster;

namespace Cairn.Simulation.Workloads;

/// <summary>
/// A line of volumes, each a clone of a snapshot of the one before. Parent and clone are both written, by hosts that die now and then,
/// until the clone is independent. Then the snapshot is removed, and after a while the clone is the next parent.
/// </summary>
public sealed class ClonedVolumes(int objects) : IWorkload, IChecker
{
    private const long TickUs = 250_000;
    private const double DeathShare = 0.03;

    /// <summary>Of the ticks at which the newest volume could be cloned, those at which it is.</summary>
    private const double CloneShare = 0.1;

    private readonly List<CloneModel> _volumes = [];
    private readonly List<Violation> _found = [];

    /// <summary>The host of the newest volume is the last. That of its parent is before it, as long as the snapshot is there.</summary>
    private readonly List<CloneHost> _hosts = [];

    private World _world = null!;
    private SeededRandom _random = null!;
    private long _untilUs;
    private ulong _snapshot;
    private bool _isOrdering;

    public void Start(World world, SeededRandom random, long pool, long untilUs)
    {
        (_world, _random, _untilUs) = (world, random, untilUs);
        Add(new CloneModel(pool, objects));
        world.Events.After(2_000_000, Tick);
    }

    /// <summary>Every volume must be right still, though most of the snapshots are long gone.</summary>
    public void Finish(World world, long pool)
    {
        SimClient reader = world.AddClient();
        _volumes.ForEach(volume => new CloneHost(world, _random, this, volume, reader, _untilUs).ReadAll());
    }

    public IEnumerable<Violation> Check(World world) => _found;

    internal void Tell(string what, string how) => _found.Add(new Violation(what, how));

    internal void TellRefused(string what, OsdOpReply reply) =>
        Tell("operations on clones go on", $"{what} ended with {reply.Status} {reply.Message}");

    private void Add(CloneModel volume)
    {
        _volumes.Add(volume);
        _hosts.Add(StartHost(volume));
    }

    private CloneHost StartHost(CloneModel volume)
    {
        var host = new CloneHost(_world, _random.Fork(), this, volume, _world.AddClient(), _untilUs);
        _world.Trace($"client.{host.Client.Number}: opens {volume.Id}");
        _world.Events.After(_random.Between(0, 1_000_000), host.Open);
        return host;
    }

    private void Restart(int host)
    {
        _hosts[host].Client.Kill();
        _hosts[host] = StartHost(_hosts[host].Volume);
    }

    private void Tick()
    {
        if (_world.Events.NowUs >= _untilUs)
        {
            return;
        }

        _world.Events.After(TickUs, Tick);
        for (int i = 0; i < _hosts.Count; i++)
        {
            if (_hosts[i].Client.IsBanned || _random.Chance(DeathShare))
            {
                Restart(i);
            }
        }

        CloneModel newest = _volumes[^1];
        if (_isOrdering || newest.Parent is not null)
        {
            return;
        }

        if (_hosts.Count > 1)
        {
            RemoveSnapshot(_hosts[0].Volume);
        }
        else if (!newest.IsFrozen)
        {
            newest.IsFrozen = _random.Chance(CloneShare);
        }
        else if (_hosts[0].IsQuiet)
        {
            Clone(newest);
        }
    }

    private void Clone(CloneModel parent)
    {
        _isOrdering = true;
        _world.Monitor.Order(new Command { SnapshotCreate = new SnapshotCreate { Namespaces = { NameOf(parent) } } }, result =>
        {
            _isOrdering = false;
            if (result.Status == CommandStatus.Ok)
            {
                _world.Trace($"mon: snapshot {result.Snapshot} of {parent.Id} is cloned");
                (_snapshot, parent.ThawsIn, parent.IsFrozen) = (result.Snapshot, new Epoch(result.Epoch), false);
                Add(parent.CloneAt(_snapshot));
            }
        });
    }

    private void RemoveSnapshot(CloneModel parent)
    {
        _isOrdering = true;
        var remove = new SnapshotRemove { Namespace = NameOf(parent), Snapshots = { _snapshot } };
        _world.Monitor.Order(new Command { SnapshotRemove = remove }, result =>
        {
            _isOrdering = false;
            if (result.Status == CommandStatus.Ok)
            {
                _world.Coverage.Count("path", "clone outlives its parent's snapshot");
                _hosts[0].Client.Kill();
                _hosts.RemoveAt(0);
                if (_random.Chance(0.5))
                {
                    Restart(0); // Only a process that never knew the parent removes the objects that hid it.
                }
            }
        });
    }

    private static NamespaceName NameOf(CloneModel volume) => new() { Pool = volume.Id.Pool, Namespace = volume.Id.Name };
}
