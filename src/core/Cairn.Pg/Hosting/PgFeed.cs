using Cairn.Common;
using Cairn.Maps;
using Cairn.Pg.Effects;
using Cairn.Pg.Inputs;

namespace Cairn.Pg.Hosting;

/// <summary>
/// Brings the PGs of a shard to where the map is. However a PG came here, one rule does it: it is fed each epoch that it has not seen, is
/// told how much room the store has, and then to act.
/// </summary>
/// <param name="findMap">Returns a map that the OSD keeps, or null if it lacks it.</param>
internal sealed class PgFeed<THost>(OsdId whoami, Func<Epoch, OsdMap?> findMap)
    where THost : HostedPg
{
    private static readonly ActMap Act = new();

    private readonly Queue<THost> _behind = new();

    /// <summary>The newest map; null until the first one arrives.</summary>
    public OsdMap? Map { get; set; }

    public StoreRoom Room { get; set; }

    /// <summary>The newest epoch when the process began.</summary>
    public Epoch BornAt { get; set; }

    /// <summary>
    /// Until the OSD has booted, the map may show it up as the process that it was before. What that one had begun, this one
    /// must not go on with.
    /// </summary>
    public bool MayAct => Map!.Osd(whoami) is not { Up: true } self || self.UpFrom > BornAt;

    /// <summary>Queues a PG that may be behind.</summary>
    public void Add(THost pg)
    {
        if (!pg.IsBehind)
        {
            pg.IsBehind = true;
            _behind.Enqueue(pg);
        }
    }

    /// <returns>The PG that was given an input, or null if all PGs are up to date.</returns>
    public THost? Step(PgTime now, EffectList effects)
    {
        while (Map is not null && _behind.TryPeek(out THost? pg))
        {
            if (!pg.IsGone && StepFor(pg, now, effects))
            {
                return pg;
            }

            pg.IsBehind = false;
            _behind.Dequeue();
        }

        return null;
    }

    /// <returns>False if the PG is up to date.</returns>
    public bool StepFor(THost pg, PgTime now, EffectList effects)
    {
        if (Map is null || NextFor(pg, Map) is not { } input)
        {
            return false;
        }

        pg.Group.Handle(input, now, effects);
        return true;
    }

    private PgInput? NextFor(THost pg, OsdMap map)
    {
        if (pg.FedTo < map.Epoch)
        {
            OsdMap? next = findMap(pg.FedTo.Next);
            Invariant.Require(next is not null, $"the maps since {pg.FedTo} for {pg.Group.Id} are kept");
            pg.FedTo = next.Epoch;
            return new MapAdvanced(next);
        }

        if (pg.Room != Room)
        {
            pg.Room = Room;
            return new StoreRoomChanged(Room);
        }

        if (pg.ActedOn == map.Epoch || !MayAct)
        {
            return null;
        }

        pg.ActedOn = map.Epoch;
        return Act;
    }
}
