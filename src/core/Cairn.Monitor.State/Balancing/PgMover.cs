using Cairn.Maps;

namespace Cairn.Monitor.State.Balancing;

/// <summary>Plans the upmap items that move one replica or shard of a PG to a given OSD.</summary>
public sealed class PgMover
{
    private readonly OsdMap _map;
    private readonly PgId _pg;
    private readonly RuleTopology _topology;
    private readonly int[] _chosenByCrush;

    /// <summary>The OSDs after the upmap items have been applied, including those that are down.</summary>
    private readonly int[] _members;

    /// <param name="map">The map, which must have the PG's pool.</param>
    /// <param name="pg">The PG.</param>
    public PgMover(OsdMap map, PgId pg)
        : this(map, pg, RuleTopology.ForPool(map, map.Pools[pg.Pool])) { }

    internal PgMover(OsdMap map, PgId pg, RuleTopology topology)
    {
        _map = map;
        _pg = pg;
        _topology = topology;

        Pool pool = map.Pools[pg.Pool];
        int[] osds = new int[map.GetMaxSetSize(pool)];
        int count = map.ComputeRawSet(pool, pg, osds);
        _chosenByCrush = osds[..count];
        count = map.ApplyUpmap(pg, osds, count);
        _members = osds[..count];
    }

    /// <summary>Returns the reason why a replica cannot move from one OSD to another, or null if it can.</summary>
    public string? GetRefusalReason(OsdId from, OsdId to)
    {
        if (_map.PgUpmap.ContainsKey(_pg))
        {
            return "a pg_upmap entry sets all of its OSDs";
        }

        int position = Array.IndexOf(_members, from.Value);
        if (position < 0)
        {
            return $"it is not mapped to {from}";
        }

        if (_members.Contains(to.Value))
        {
            return $"it is already mapped to {to}";
        }

        if (_map.GetOsd(to) is not { Up: true, In: true })
        {
            return $"{to} is not up and in";
        }

        int formerPosition = Array.IndexOf(_chosenByCrush, to.Value);
        if (formerPosition >= 0 && formerPosition != position)
        {
            return $"{to} can only receive the replica that was moved from it to osd.{_members[formerPosition]}";
        }

        return _topology.CanReplace(_members, from.Value, to.Value) ? null : "its CRUSH rule does not allow that";
    }

    /// <summary>Plans a move for which <see cref="GetRefusalReason"/> returns null.</summary>
    public BalancerPlan Plan(OsdId from, OsdId to)
    {
        OsdId original = new(_chosenByCrush[Array.IndexOf(_members, from.Value)]);
        List<(OsdId From, OsdId To)> items = [.. _map.PgUpmapItems.GetValueOrDefault(_pg, []).Where(IsInEffect)];

        // The items are applied in order, so one that gets a new target keeps its place.
        int index = items.FindIndex(item => item.From == original);
        if (index < 0)
        {
            items.Add((original, to));
        }
        else if (to == original)
        {
            items.RemoveAt(index);
        }
        else
        {
            items[index] = (original, to);
        }

        return BalancerPlan.Empty with
        {
            Items = BalancerPlan.Empty.Items.Add(_pg, [.. items]),
            Moves = 1,
        };
    }

    private bool IsInEffect((OsdId From, OsdId To) item)
    {
        int position = Array.IndexOf(_chosenByCrush, item.From.Value);
        return position >= 0 && _members[position] == item.To.Value;
    }
}
