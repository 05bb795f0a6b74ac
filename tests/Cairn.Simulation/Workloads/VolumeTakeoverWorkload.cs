using System.Globalization;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Network;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Workloads;

/// <summary>
/// Hosts that write to one volume and take it over from each other. The previous owner may be healthy, hung, cut off from new maps, or
/// restarted after a crash. From time to time, the volume is removed and they continue with another.
/// </summary>
public sealed class VolumeTakeoverWorkload(int hosts, int objects, long meanOwnershipUs) : IWorkload
{
    private const int Outstanding = 3;

    private readonly List<VolumeHost> _hosts = [];
    private int _volumes;

    public string Namespace => VolumeNamespace.GetName(_volumes.ToString(CultureInfo.InvariantCulture));

    public void Start(SimCluster simCluster, SeededRandom random, long pool, long untilUs)
    {
        for (int i = 0; i < hosts; i++)
        {
            _hosts.Add(new VolumeHost(simCluster, random.Fork(), this, pool, objects, Outstanding, untilUs));
        }

        simCluster.Events.Schedule(500_000, random.Pick(_hosts).AcquireLock);
        ScheduleNext(simCluster, random, pool, untilUs - 5_000_000);
    }

    public void Finish(SimCluster simCluster, long pool)
    {
        SimClient reader = simCluster.AddClient();
        foreach (ObjectId id in GetObjectIds(pool))
        {
            reader.Submit(id, [new ReadOp(0, 0)], static _ => { });
        }
    }

    public IEnumerable<ObjectId> GetObjectIds(long pool) =>
        Enumerable.Range(0, objects).Select(i => new ObjectId(pool, Namespace, i.ToString("x16", CultureInfo.InvariantCulture)));

    private void ScheduleNext(SimCluster simCluster, SeededRandom random, long pool, long untilUs) =>
        simCluster.Events.Schedule(random.NextInRange(0, 2 * meanOwnershipUs), () =>
        {
            if (simCluster.Events.NowUs < untilUs)
            {
                RunRandomAction(simCluster, random, pool);
                ScheduleNext(simCluster, random, pool, untilUs);
            }
        });

    private void RunRandomAction(SimCluster simCluster, SeededRandom random, long pool)
    {
        VolumeHost owner = _hosts.Find(static h => h.IsOwner) ?? random.Pick(_hosts);
        VolumeHost next = random.Pick(_hosts);
        switch (random.NextBelow(10))
        {
            case < 3:
                owner.Client.Pause();
                simCluster.Events.Schedule(random.NextInRange(100_000, 6_000_000), owner.Client.Resume);
                break;
            case < 5:
                BlockMapUpdates(simCluster, owner.Client.Address, random.NextInRange(100_000, 6_000_000));
                break;
            case < 7:
                owner.Restart();
                next = owner;
                break;
            case 7:
                random.Pick(_hosts).AcquireLock(); // Two hosts acquire the lock concurrently, and one of them must be rejected.
                break;
            case 8 when random.NextBool(0.4):
                Remove(simCluster, pool);
                break;
        }

        simCluster.Events.Schedule(random.NextInRange(0, 200_000), next.AcquireLock);
    }

    /// <summary>Blocks map updates to a client, which continues with the map it has.</summary>
    private static void BlockMapUpdates(SimCluster simCluster, Address client, long lengthUs)
    {
        simCluster.Network.Block(Address.Monitor, client);
        simCluster.Events.Schedule(lengthUs, () => simCluster.Network.Unblock(Address.Monitor, client));
    }

    private void Remove(SimCluster simCluster, long pool)
    {
        foreach (ObjectId id in GetObjectIds(pool))
        {
            simCluster.Operations.RecordInvocation(-1, default, id, [new RemoveOp()]);
        }

        MoveToTrash(simCluster, pool, Namespace);
        _volumes++;
        _hosts.ForEach(static h => h.MarkLockLost());
    }

    private static void MoveToTrash(SimCluster simCluster, long pool, string ns)
    {
        uint seen = simCluster.Monitor.Map.Epoch.Value;
        var command = new Command { NamespaceTrash = new NamespaceTrash { Pool = pool, Namespace = ns, SeenEpoch = seen } };
        simCluster.Monitor.Submit(command, result =>
        {
            if (result.Status == CommandStatus.Ok)
            {
                simCluster.Takeovers.Removed.Add(ns);
            }
            else
            {
                simCluster.Events.Schedule(100_000, () => MoveToTrash(simCluster, pool, ns)); // A host has just acquired the lock.
            }
        });
    }
}
