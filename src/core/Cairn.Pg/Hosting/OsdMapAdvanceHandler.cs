using Cairn.Common;
using Cairn.Maps;
using Cairn.Pg.Effects;
using Cairn.Pg.Inputs;

namespace Cairn.Pg.Hosting;

/// <summary>
/// Advances the PGs of a shard to the current map. The procedure is the same however a PG was created: it receives each
/// epoch that it has not seen, then the store's fullness, then <c>ActMap</c>.
/// </summary>
/// <param name="findMap">Returns the cached map of an epoch, or null if the OSD does not have it.</param>
internal sealed class OsdMapAdvanceHandler<THost>(OsdId whoami, Func<Epoch, OsdMap?> findMap)
    where THost : HostedPg
{
    private static readonly ActMap ActMapInput = new();

    private readonly Queue<THost> _laggingPgs = new();

    /// <summary>The newest map; null until the first one arrives.</summary>
    public OsdMap? Map { get; set; }

    public StoreFullness Fullness { get; set; }

    /// <summary>The newest epoch when the process started.</summary>
    public Epoch StartEpoch { get; set; }

    /// <summary>
    /// Whether PGs may act on the map. Until the OSD has booted, the map may still show its previous process as up, and
    /// this process must not continue that one's intervals.
    /// </summary>
    public bool CanAct
    {
        get
        {
            OsdState? self = Map!.GetOsd(whoami);
            bool showsPreviousProcess = self is not null && self.Up && self.UpFrom <= StartEpoch;
            return !showsPreviousProcess;
        }
    }

    /// <summary>Queues a PG that may be behind.</summary>
    public void Enqueue(THost pg)
    {
        if (!pg.IsBehind)
        {
            pg.IsBehind = true;
            _laggingPgs.Enqueue(pg);
        }
    }

    /// <summary>Delivers one input to the first queued PG that needs one.</summary>
    /// <returns>The PG that was given an input, or null if all PGs are up to date.</returns>
    public THost? AdvanceNextPg(PgTime now, EffectList effects)
    {
        while (Map is not null && _laggingPgs.TryPeek(out THost? pg))
        {
            if (!pg.IsRemoved && TryAdvancePg(pg, now, effects))
            {
                return pg;
            }

            pg.IsBehind = false;
            _laggingPgs.Dequeue();
        }

        return null;
    }

    /// <summary>Delivers the next input that a PG needs to catch up.</summary>
    /// <returns>False if the PG is up to date.</returns>
    public bool TryAdvancePg(THost pg, PgTime now, EffectList effects)
    {
        if (Map is null)
        {
            return false;
        }

        PgInput? input = TakeNextInput(pg, Map);
        if (input is null)
        {
            return false;
        }

        pg.Group.Handle(input, now, effects);
        return true;
    }

    /// <summary>
    /// Returns the next input that the PG needs and records it as delivered, or returns null if it needs none.
    /// </summary>
    private PgInput? TakeNextInput(THost pg, OsdMap map)
    {
        // The PG first receives the epochs that it has not seen, one at a time.
        if (pg.DeliveredEpoch < map.Epoch)
        {
            OsdMap? next = findMap(pg.DeliveredEpoch.Next);
            Invariant.Require(
                next is not null,
                $"cannot advance pg {pg.Group.Id}: the OSD maps after {pg.DeliveredEpoch} are not cached"
            );
            pg.DeliveredEpoch = next.Epoch;
            return new MapAdvanced(next);
        }

        if (pg.Fullness != Fullness)
        {
            pg.Fullness = Fullness;
            return new StoreFullnessChanged(Fullness);
        }

        // So far the PG has only recorded the maps. ActMap makes it act on the newest one, and is delivered once per
        // map. CanAct is false after a restart, for as long as the map still shows this OSD's previous process as up.
        if (pg.ActMapEpoch == map.Epoch || !CanAct)
        {
            return null;
        }

        pg.ActMapEpoch = map.Epoch;
        return ActMapInput;
    }
}
