using Cairn.Maps;
using Cairn.Pg.Intervals;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Peering;

/// <summary>Asks every OSD that is up whether it has a copy of a PG that is about to lose data.</summary>
/// <remarks>
/// The replies last for the interval, so each running process is asked once, however often peering restarts. Copies
/// that do not exist are omitted from the table of peers, which must stay small.
/// </remarks>
internal sealed class CopySearch(PgContext pg)
{
    /// <summary>A large cluster has tens of thousands of possible copies, and many PGs may be searching at once.</summary>
    internal const int MaxQueriesAtOnce = 256;

    /// <summary>The copies that do not exist, each with the epoch of that reply.</summary>
    private readonly Dictionary<PeerId, Epoch> _absent = [];

    private readonly HashSet<PeerId> _unanswered = [];

    /// <summary>Whether every query that was sent has been answered.</summary>
    public bool IsIdle => _unanswered.Count == 0;

    /// <summary>Lists the possible copies on the OSDs that are up, about which the running process has not replied.</summary>
    public IEnumerable<PeerId> ListSilentCopies()
    {
        Pool? erasurePool = pg.Id.Shard.IsValid ? pg.Pool : null;
        for (int id = 0; id < pg.Map.Osds.Length; id++)
        {
            if (pg.Map.Osds[id] is not { Up: true } osd)
            {
                continue;
            }

            foreach (PeerId copy in PriorSet.ListPossibleCopies(new OsdId(id), erasurePool))
            {
                if (copy != pg.Whoami && GetReplyEpoch(copy) < osd.UpFrom)
                {
                    yield return copy;
                }
            }
        }
    }

    /// <summary>Queries the first of the silent copies.</summary>
    public void SendQueries()
    {
        _unanswered.Clear();
        foreach (PeerId copy in ListSilentCopies().Take(MaxQueriesAtOnce))
        {
            _unanswered.Add(copy);
            pg.Send(copy, new PgQuery(QueryKind.Info, Since: default) { Pg = pg.Id, Epoch = pg.Map.Epoch });
        }
    }

    /// <summary>Records the reply to a query of this search.</summary>
    /// <returns>True if it only says that there is no such copy, which peering need not see.</returns>
    public bool TryRecordAbsent(PeerId from, PgNotify reply)
    {
        bool wasAsked = _unanswered.Remove(from);
        if (!wasAsked || !reply.Info.IsAbsent || pg.Peers.Contains(from))
        {
            return false;
        }

        _absent[from] = reply.Epoch;
        return true;
    }

    public void Clear()
    {
        _absent.Clear();
        _unanswered.Clear();
    }

    private Epoch GetReplyEpoch(PeerId copy) =>
        pg.Peers.TryGet(copy, out Peer? peer) ? peer.InfoEpoch : _absent.GetValueOrDefault(copy);
}
