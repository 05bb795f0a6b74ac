using Cairn.Maps;
using Cairn.Maps.Stats;
using LossKind = Cairn.Maps.Wire.LossKind;

namespace Cairn.Monitor.State.Stats;

/// <summary>One PG as the leader sees it: its primary's last report, checked against the map.</summary>
/// <param name="Stat">The last report, or null if none has arrived since this monitor became the leader.</param>
/// <param name="State">
/// The state to show: the reported one, unless the map or the report's age shows that it is out of date.
/// </param>
public sealed record PgView(PgId Pg, PgStat? Stat, string State, PgStates States, PgMapping Mapping)
{
    /// <summary>The members of the acting set that have every object. In a clean PG, all of them do.</summary>
    public IEnumerable<OsdId> CompleteReplicas
    {
        get
        {
            PgStat? stat = Stat;
            if (stat is null || stat.CompleteReplicas.Count == 0)
            {
                return States.HasFlag(PgStates.Clean) ? Mapping.Acting : [];
            }

            // An OSD that has two shards appears twice in the acting set.
            return Mapping.Acting.Where(osd => stat.CompleteReplicas.Contains(osd.Value)).Distinct();
        }
    }

    /// <summary>The loss that keeps the PG incomplete, if its report is still valid.</summary>
    public LossKind PendingLoss
    {
        get
        {
            bool isIncomplete = States.HasFlag(PgStates.Incomplete) && !States.HasFlag(PgStates.Stale);
            return isIncomplete && Stat is not null ? Stat.PendingLoss : LossKind.None;
        }
    }

    /// <summary>Returns the report with the state to show, or a placeholder if the PG has not been reported.</summary>
    public PgStat ToStat()
    {
        PgStat stat = Stat?.Clone() ?? CreatePlaceholder();
        stat.State = State;
        return stat;
    }

    private PgStat CreatePlaceholder() =>
        new()
        {
            Pool = Pg.Pool,
            Seed = Pg.Seed,
            Up = { Mapping.Up.Select(osd => osd.Value) },
            Acting = { Mapping.Acting.Select(osd => osd.Value) },
            UpPrimary = Mapping.UpPrimary.Value,
            ActingPrimary = Mapping.ActingPrimary.Value,
        };
}
