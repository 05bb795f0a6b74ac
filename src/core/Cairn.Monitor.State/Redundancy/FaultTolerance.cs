using System.Collections.Immutable;
using Cairn.Crush;
using Cairn.Maps;

namespace Cairn.Monitor.State.Redundancy;

/// <summary>Determines what the loss of one failure domain leaves of a pool's PGs.</summary>
/// <remarks>
/// The failure domain is the largest type of bucket across which the pool's rule spreads the replicas. For a rule that
/// chooses two racks and two hosts in each, it is the rack.
/// </remarks>
internal sealed class FaultTolerance
{
    private readonly CrushMap _crush;
    private readonly int _domainType;
    private readonly Dictionary<OsdId, int> _domainByOsd = [];

    public FaultTolerance(CrushMap crush, CrushRule rule)
    {
        _crush = crush;

        // A step that chooses a single bucket confines the replicas instead of spreading them.
        CrushStep[] chooses = [.. rule.Steps.Where(static step => step.IsChoose)];
        CrushStep[] spreading = Array.FindAll(chooses, static step => step.Arg1 != 1);
        _domainType = (spreading.Length > 0 ? spreading : chooses).Select(static s => s.Arg2).DefaultIfEmpty().Max();
    }

    /// <summary>The name of the failure domain's type, such as "host".</summary>
    public string DomainType => _crush.Types.GetValueOrDefault(_domainType, RedundancyPolicy.OsdDomain);

    /// <summary>Whether a set has an OSD of its own for each replica or shard of a pool.</summary>
    public static bool IsComplete(ImmutableArray<OsdId> osds, Pool pool)
    {
        int count = 0;
        for (int i = 0; i < osds.Length; i++)
        {
            if (osds[i].IsValid && osds.IndexOf(osds[i]) == i)
            {
                count++;
            }
        }

        return count >= pool.Size;
    }

    /// <summary>Counts the members of a complete set that remain if the domain with the most of them fails.</summary>
    public int CountSurvivors(ImmutableArray<OsdId> osds)
    {
        Span<int> domains = stackalloc int[osds.Length];
        int mostInOneDomain = 0;
        for (int i = 0; i < osds.Length; i++)
        {
            domains[i] = GetDomain(osds[i]);
            mostInOneDomain = Math.Max(mostInOneDomain, domains[..(i + 1)].Count(domains[i]));
        }

        return osds.Length - mostInOneDomain;
    }

    /// <summary>An OSD that is in no bucket of the domain's type counts as a domain of its own.</summary>
    private int GetDomain(OsdId osd)
    {
        if (!_domainByOsd.TryGetValue(osd, out int domain))
        {
            domain = _crush.Tree.FindAncestorOfType(osd.Value, _domainType) ?? osd.Value;
            _domainByOsd.Add(osd, domain);
        }

        return domain;
    }
}
