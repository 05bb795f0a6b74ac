using Cairn.Maps;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Liveness;

/// <summary>
/// Finds a group of held OSDs that should replace the OSDs that are up. Otherwise, a host that was the last one up when
/// its network failed would keep the rest of the cluster down.
/// </summary>
/// <remarks>
/// The members all reach each other, and are on more hosts than are up, so two groups cannot take turns. OSDs that
/// serve most PGs are never replaced, because only they have the latest writes.
/// </remarks>
internal sealed class TakeoverPolicy
{
    /// <summary>How long a boot request counts. A held OSD repeats it every few seconds.</summary>
    private const long RequestLifetimeMs = 10_000;

    /// <summary>CRUSH spreads PGs evenly, so a few of each pool show how many are served.</summary>
    private const uint SampledPgsPerPool = 32;

    private readonly Dictionary<OsdId, Request> _requests = [];

    private sealed record Request(OsdBooted Boot, long AtMs);

    public void Clear() => _requests.Clear();

    /// <summary>Records a boot request, and returns those of the other members if the OSD can lead a takeover.</summary>
    public IReadOnlyList<OsdBooted> FindAllies(OsdMap map, OsdBooted boot, long nowMs)
    {
        OsdId osd = new(boot.Osd);
        if (map.GetOsd(osd)?.Hold is null)
        {
            return [];
        }

        _requests[osd] = new Request(boot.Clone(), nowMs);
        List<OsdBooted> group = [boot];
        foreach (OsdId challenger in HoldPolicy.GetChallengers(map))
        {
            Request? request = _requests.GetValueOrDefault(challenger);
            bool isCurrent = request is not null && nowMs - request.AtMs < RequestLifetimeMs;
            if (isCurrent && group.All(member => HaveReachedEachOther(member, request!.Boot)))
            {
                group.Add(request!.Boot);
            }
        }

        if (group.Count <= HoldPolicy.CountUpHosts(map) || AreMostPgsServed(map))
        {
            return [];
        }

        return group[1..];
    }

    private static bool HaveReachedEachOther(OsdBooted a, OsdBooted b) =>
        a.Osd != b.Osd && a.Reached.Contains(b.Osd) && b.Reached.Contains(a.Osd);

    private static bool AreMostPgsServed(OsdMap map)
    {
        int sampled = 0;
        int served = 0;
        foreach (Pool pool in map.Pools.Values)
        {
            for (uint seed = 0; seed < Math.Min(pool.PgNum, SampledPgsPerPool); seed++)
            {
                int copies = map.MapPg(new PgId(pool.Id, seed)).Acting.Count(static osd => osd.IsValid);
                sampled++;
                if (copies >= pool.MinSize)
                {
                    served++;
                }
            }
        }

        return 2 * served > sampled;
    }
}
