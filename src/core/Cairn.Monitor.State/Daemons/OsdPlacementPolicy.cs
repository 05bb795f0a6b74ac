using System.Collections.Immutable;
using Cairn.Crush;
using Cairn.Maps;

namespace Cairn.Monitor.State.Daemons;

/// <summary>
/// Decides how much of the place that a booting OSD asks for it gets. An OSD that could choose its host could attract
/// all replicas of a PG, and count as several hosts when it reports failures.
/// </summary>
internal static class OsdPlacementPolicy
{
    public const string HostType = "host";

    /// <summary>The highest weight, in TiB, that an OSD gets without an administrator. No single disk is larger.</summary>
    private const double MaxInitialWeight = 256;

    private static readonly CrushLocation DefaultRoot = new("root", "default");

    /// <summary>Each class costs a copy of the hierarchy, so an OSD can introduce only these.</summary>
    private static readonly ImmutableArray<string> StandardClasses = ["hdd", "ssd", "nvme"];

    /// <param name="ownHost">The host whose key has created the OSD, or an empty string.</param>
    public static OsdPlacement Restrict(CrushMap crush, OsdId osd, string ownHost, OsdPlacement requested)
    {
        OsdPlacement placement = RestrictClass(crush, requested);
        ImmutableArray<CrushLocation> current = crush.Tree.GetLocation(osd.Value);
        if (!current.IsEmpty)
        {
            return KeepLocation(crush.Tree, osd, current[0], placement);
        }

        placement = RestrictWeight(osd, placement);
        return ownHost.Length == 0 ? placement : ConfineToHost(crush, ownHost, placement);
    }

    private static OsdPlacement RestrictClass(CrushMap crush, OsdPlacement requested)
    {
        string name = requested.DeviceClass;
        if (name.Length == 0 || StandardClasses.Contains(name) || crush.Devices.Values.Any(d => d.Class == name))
        {
            return requested;
        }

        OsdPlacement withoutClass = requested with { DeviceClass = "" };
        return withoutClass.WithRestriction("its device class is ignored, because no other OSD has it");
    }

    /// <summary>Only an administrator moves an OSD that is already in the CRUSH map.</summary>
    private static OsdPlacement KeepLocation(CrushTree tree, OsdId osd, CrushLocation parent, OsdPlacement requested)
    {
        if (requested.Location.IsEmpty)
        {
            return requested;
        }

        OsdPlacement kept = requested with { Location = [parent] };
        bool namesParent = requested.Location.Any(level => tree.FindBucket(level.Name)?.IndexOf(osd.Value) >= 0);
        if (namesParent)
        {
            return kept;
        }

        return kept.WithRestriction(
            $"it stays in {parent}, because only an administrator can move it to {Describe(requested)}"
        );
    }

    private static OsdPlacement RestrictWeight(OsdId osd, OsdPlacement requested)
    {
        if (requested.Weight is >= 0 and <= MaxInitialWeight)
        {
            return requested;
        }

        double weight = requested.Weight > MaxInitialWeight ? MaxInitialWeight : 0;
        OsdPlacement limited = requested with { Weight = weight };
        return limited.WithRestriction(
            $"its CRUSH weight is limited to {weight}; to change that, run 'cairn osd crush reweight {osd} WEIGHT'"
        );
    }

    /// <summary>
    /// Places an OSD under the host whose key has created it, even if it names no location. That key creates no bucket
    /// other than its host's and the default root.
    /// </summary>
    private static OsdPlacement ConfineToHost(CrushMap crush, string ownHost, OsdPlacement requested)
    {
        CrushLocation[] ancestors = [.. requested.Location.Where(level => IsExistingBucketAboveHosts(crush, level))];
        if (ancestors.Length == 0 || ancestors.DistinctBy(static level => level.Type).Count() < ancestors.Length)
        {
            ancestors = [DefaultRoot];
        }

        CrushLocation host = new(HostType, ownHost);
        OsdPlacement confined = requested with { Location = [host, .. ancestors] };
        if (requested.Location.All(confined.Location.Contains))
        {
            return confined;
        }

        return confined.WithRestriction(
            $"it is placed in {host} instead of {Describe(requested)}, because the key of that host has created it"
        );
    }

    /// <summary>Larger kinds of buckets have higher type IDs.</summary>
    private static bool IsExistingBucketAboveHosts(CrushMap crush, CrushLocation level)
    {
        CrushBucket? bucket = crush.Tree.FindBucket(level.Name);
        if (bucket is null || crush.Tree.IsShadow(bucket.Id))
        {
            return false;
        }

        return bucket.Type == crush.FindType(level.Type) && bucket.Type > crush.FindType(HostType);
    }

    private static string Describe(OsdPlacement requested)
    {
        const int MaxLength = 100;
        string location = Common.PrintableText.Truncate(string.Join(' ', requested.Location), MaxLength);
        return $"its crush_location '{location}'";
    }
}
