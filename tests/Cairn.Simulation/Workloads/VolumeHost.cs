using System.Globalization;
using System.Text;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Workloads;

/// <summary>
/// A host that may own a volume's lock. It takes over the volume with the product's steps, writes and reads it, and stops when it is
/// fenced.
/// </summary>
internal sealed class VolumeHost(
    SimCluster simCluster, SeededRandom random, VolumeTakeoverWorkload volumes, long pool, int objects, int outstanding, long untilUs)
{
    /// <summary>Incremented to invalidate all work that was started for the volume.</summary>
    private int _attempt;

    private bool _isAcquiring;
    private int _values;

    public SimClient Client { get; private set; } = simCluster.AddClient();

    public bool IsOwner { get; private set; }

    public void MarkLockLost()
    {
        IsOwner = false;
        _isAcquiring = false;
        _attempt++;
    }

    /// <summary>Kills its process with all in-flight operations, and starts another.</summary>
    public void Restart()
    {
        MarkLockLost();
        Client.Kill();
        Client = simCluster.AddClient();
    }

    public void AcquireLock()
    {
        if (Client.IsBlocklisted)
        {
            Restart();
        }

        if (_isAcquiring || Client.IsPaused || simCluster.Events.NowUs >= untilUs)
        {
            return;
        }

        MarkLockLost();
        _isAcquiring = true;
        int attempt = _attempt;
        string ns = volumes.Namespace;
        Epoch seen = Client.Map.Epoch;
        var id = new NamespaceId(pool, ns);
        Command command = TakeoverProtocol.CreateAcquireCommand(
            id, seen, ClientCaps.Administrator, Client.Identity, "", join: random.NextBool(0.1));
        Client.Command(command, result =>
        {
            if (result.Status == CommandStatus.Ok)
            {
                simCluster.Takeovers.OnAccepted(id, seen, new Epoch(result.Epoch));
                WaitForMap(attempt, id, new Epoch(result.Epoch));
            }
            else if (attempt == _attempt)
            {
                _isAcquiring = false;
            }
        });
    }

    private void WaitForMap(int attempt, NamespaceId id, Epoch epoch)
    {
        if (attempt != _attempt)
        {
            return;
        }

        if (Client.Map.Epoch >= epoch && !Client.IsPaused)
        {
            QueryAllPgs(attempt, id, epoch);
        }
        else
        {
            simCluster.Events.Schedule(50_000, () => WaitForMap(attempt, id, epoch));
        }
    }

    private void QueryAllPgs(int attempt, NamespaceId id, Epoch epoch)
    {
        PgId[] pgs = [.. TakeoverProtocol.GetBarrierPgs(Client.Map, pool)];
        int left = pgs.Length;
        long queriedUs = simCluster.Events.NowUs;
        HashSet<ObjectId> found = [];
        foreach (PgId pg in pgs)
        {
            Client.SendUnchecked(pg, new ListObjectsOp(null, objects, id.Name), reply =>
            {
                found.UnionWith(reply.Results[0].Objects);
                if (--left > 0 || attempt != _attempt)
                {
                    return;
                }

                if (TakeoverProtocol.GetBarrierPgs(Client.Map, pool).Count() != pgs.Length)
                {
                    // Some PGs split in the meantime, so their objects may not have been reported by any PG.
                    QueryAllPgs(attempt, id, epoch);
                    return;
                }

                simCluster.Takeovers.OnTakenOver(simCluster, Client, id, epoch);
                foreach (ObjectId target in volumes.GetObjectIds(pool))
                {
                    OpStatus status = found.Contains(target) ? OpStatus.Ok : OpStatus.NotFound;
                    simCluster.Operations.RecordObservation(Client.Number, target, new AssertExistsOp(), status, queriedUs);
                }

                StartWorkload();
            });
        }
    }

    private void StartWorkload()
    {
        _isAcquiring = false;
        IsOwner = true;
        for (int i = 0; i < outstanding; i++)
        {
            IssueNext(_attempt);
        }
    }

    private void IssueNext(int attempt)
    {
        if (attempt != _attempt || simCluster.Events.NowUs >= untilUs)
        {
            return;
        }

        if (Client.IsPaused)
        {
            simCluster.Events.Schedule(20_000, () => IssueNext(attempt));
            return;
        }

        ObjectId target = volumes.GetObjectIds(pool).ElementAt(random.NextBelow(objects));
        Client.Submit(target, [ChooseStep()], reply =>
        {
            if (reply.Status == OpStatus.Fenced && attempt == _attempt)
            {
                MarkLockLost();
            }

            simCluster.Events.Schedule(random.NextInRange(0, 100_000), () => IssueNext(attempt));
        });
    }

    private ObjectOp ChooseStep() => random.NextBelow(10) switch
    {
        < 4 => new ReadOp(0, 0),
        < 7 => new WriteOp((ulong)random.NextBelow(24), CreateValue()),
        < 9 => new AppendOp(CreateValue()),
        _ => new RemoveOp(),
    };

    private byte[] CreateValue() =>
        Encoding.ASCII.GetBytes(string.Create(CultureInfo.InvariantCulture, $"{(char)('A' + (Client.Number % 26))}{_values++};"));
}
