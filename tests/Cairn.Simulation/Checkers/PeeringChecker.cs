using Cairn.Maps;
using Cairn.Objects;
using Cairn.Pg;
using Cairn.Pg.Peering;
using Cairn.Pg.Storage;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Stores;

namespace Cairn.Simulation.Checkers;

/// <summary>
/// Checks peering invariants at the moment they apply: what a replica reports when peering starts is durable, a PG
/// becomes active only after every member has, an OSD denies having a PG only if it has none of its objects, and a
/// stray is removed only when every member is complete. Violating these loses data only if a rare event follows.
/// </summary>
public sealed class PeeringChecker : IChecker
{
    private readonly List<Violation> _violations = [];

    public IEnumerable<Violation> Check(SimCluster simCluster) => _violations;

    /// <param name="before">The name of the PG's previous state, or an empty string if it had none.</param>
    public void OnState(SimCluster simCluster, SimOsd simOsd, PlacementGroup pg, string before)
    {
        PgCore core = pg.Core;
        bool startsPeering = before is ("" or nameof(Reset)) && core.State is not Reset;
        if (startsPeering && core.Log.Count > 0 && simOsd.Disk.Store.IsVolatile(pg.Id, core.Log.Head))
        {
            Add(
                simCluster,
                "what a replica reports is durable",
                $"{simOsd.Id} pg {pg.Id} enters {core.State.GetType().Name} in {pg.Interval.Since}, "
                    + $"but {core.Log.Head} is not on its disk"
            );
        }

        // If the pool was removed, some members may already know and have deleted their replica.
        bool becomesActive = core.IsActive && before is not nameof(Active);
        if (becomesActive && simCluster.Monitor.Map.Pools.ContainsKey(pg.Id.Pool))
        {
            CheckMembersAreActive(simCluster, simOsd, pg);
        }
    }

    private void CheckMembersAreActive(SimCluster simCluster, SimOsd simOsd, PlacementGroup pg)
    {
        foreach (PgCore member in GetMembers(simCluster, pg.Core))
        {
            if (member.Interval.Since == pg.Core.Interval.Since && member.State is not ReplicaActive)
            {
                Add(
                    simCluster,
                    "a PG becomes active only after its members",
                    $"{simOsd.Id} pg {pg.Id} is active in {pg.Interval.Since}, "
                        + $"but {member.Whoami} is {member.State.GetType().Name}"
                );
            }
        }
    }

    /// <param name="map">The map of the shard that has found the PG absent.</param>
    public void OnReportedAbsent(SimCluster simCluster, SimOsd simOsd, OsdMap map, PgId pg)
    {
        if (!map.Pools.TryGetValue(pg.Pool, out Pool? pool))
        {
            return;
        }

        uint mask = ObjectHash.GetPgNumMask(pool.PgNum);
        bool BelongsToPg(ObjectId id) => ObjectHash.StableMod(id.Hash, pool.PgNum, mask) == pg.Seed;

        foreach ((PgId stored, ModelCollection collection) in simOsd.Disk.Store.Content)
        {
            // Until a split has been applied, the objects are stored in an ancestor, which has a lower seed.
            bool mayContainPg = stored.Pool == pg.Pool && stored.Shard == pg.Shard && stored.Seed <= pg.Seed;
            if (mayContainPg && collection.Objects.Keys.Any(BelongsToPg))
            {
                Add(
                    simCluster,
                    "an absent PG has no objects",
                    $"{simOsd.Id} reported pg {pg} as absent in {map.Epoch}, "
                        + $"but stores some of its objects in pg {stored}"
                );
            }
        }
    }

    public void OnRemoveRequested(SimCluster simCluster, SimOsd simOsd, PlacementGroup pg, OsdId stray)
    {
        PgCore core = pg.Core;
        if (!IsFullyReplicated(simCluster, core))
        {
            Add(
                simCluster,
                "strays are kept until the PG is fully replicated",
                $"{simOsd.Id} asked {stray} to remove its replica of pg {pg.Id}, "
                    + $"acting [{string.Join(' ', core.Interval.Acting)}]"
            );
        }
    }

    /// <summary>Whether the acting set is full, and all its members have every object.</summary>
    private static bool IsFullyReplicated(SimCluster simCluster, PgCore primary)
    {
        if (!primary.Missing.IsEmpty || !primary.LastBackfill.IsComplete)
        {
            return false;
        }

        int actingCount = primary.Interval.Acting.Count(static member => member.IsValid);
        if (actingCount != primary.Pool.Size)
        {
            return false;
        }

        return GetMembers(simCluster, primary).All(member => IsComplete(member, primary));
    }

    private static bool IsComplete(PgCore member, PgCore primary) =>
        member.LastBackfill.IsComplete && (member.Missing.IsEmpty || IsMissingOnlyInFlightWrites(member, primary));

    /// <summary>
    /// Whether the member is already in a later interval, which may have a write that this primary has not committed.
    /// </summary>
    private static bool IsMissingOnlyInFlightWrites(PgCore member, PgCore primary) =>
        member.Interval.Since > primary.Interval.Since
        && member.Missing.Items.All(i => primary.WriteReplicator.Find(i.Need) is not null);

    /// <summary>Returns the other members whose running process is the one in the primary's map.</summary>
    private static IEnumerable<PgCore> GetMembers(SimCluster simCluster, PgCore primary)
    {
        foreach ((OsdId osd, ShardId shard) in primary.Interval.Acting.Where(o => o.IsValid && o != primary.Whoami))
        {
            SimOsdProcess? process = simCluster.Osds[osd.Value].Process;
            if (process is not { HasMap: true } || process.NetworkAddress != primary.Map.GetOsd(osd)?.DataAddress)
            {
                continue;
            }

            PgHost? host = process.Find(primary.Id with { Shard = shard });
            if (host is not null)
            {
                yield return host.Group.Core;
            }
        }
    }

    /// <summary>Records a violation, unless one has been recorded already.</summary>
    private void Add(SimCluster simCluster, string property, string text)
    {
        if (_violations.Count == 0)
        {
            string timedText = FormattableString.Invariant($"after {simCluster.Events.NowUs / 1e6} s {text}");
            _violations.Add(new Violation(property, timedText));
        }
    }
}
