using System.Text.RegularExpressions;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Applying;

namespace Cairn.Monitor.State.Volumes;

/// <summary>
/// Binds per-volume grants to volume IDs, so that a grant survives a rename and never applies to another volume.
/// </summary>
internal static partial class VolumeGrantResolver
{
    /// <summary>Adds the volume's ID to each grant in <paramref name="caps"/> that names a single volume.</summary>
    /// <returns>The refusal, or null if <paramref name="caps"/> has been resolved.</returns>
    public static ChangeResult? Resolve(Draft draft, ref ClientCaps caps)
    {
        bool isCatalogEnabled = draft.Map.VolumeFences is not null;
        if (!isCatalogEnabled)
        {
            bool needsCatalog = CatalogProfile().IsMatch($"{caps.Mon},{caps.Osd}");
            if (needsCatalog)
            {
                return ChangeResult.Invalid(
                    ErrorCode.VolumeCatalogLoading,
                    "to use this volume profile, create a pool first"
                );
            }

            return null;
        }

        return AppendVolumeIds(draft, ref caps);
    }

    /// <summary>Looks up the volume that each unresolved grant names, and appends its ID to the grant.</summary>
    /// <returns>The refusal if a lookup fails, which leaves the capabilities unchanged; otherwise null.</returns>
    private static ChangeResult? AppendVolumeIds(Draft draft, ref ClientCaps caps)
    {
        CatalogView view = new(draft.Map, draft.Volumes);
        try
        {
            string mon = UnresolvedGrant().Replace(caps.Mon, grant => AppendVolumeId(view, grant));
            string osd = UnresolvedGrant().Replace(caps.Osd, grant => AppendVolumeId(view, grant));
            caps = new ClientCaps(mon, osd);
            return null;
        }
        catch (VolumeRefusedException refused)
        {
            return refused.Result;
        }
    }

    /// <summary>Turns "pool=POOL volume=NAME" into "pool=POOL volume=NAME id=ID".</summary>
    private static string AppendVolumeId(CatalogView view, Match grant)
    {
        string poolName = grant.Groups[1].Value.Trim('"', '\'');
        string volumeName = grant.Groups[2].Value.Trim('"', '\'');
        Pool pool = view.Map.FindPool(poolName)
            ?? throw new VolumeRefusedException(ErrorCode.PoolNotFound, $"pool '{poolName}' does not exist");

        VolumeTarget target = new() { Pool = pool.Id, Name = volumeName };
        CatalogVolume volume = view.Find(target, VolumeAccess.Read, action: "");
        return $"{grant.Value} id={volume.Record.Id}";
    }

    [GeneratedRegex(@"profile\s+volumes(-|\s+pool=[^\s,;]+\s+volume=)")]
    private static partial Regex CatalogProfile();

    [GeneratedRegex(@"pool=([^\s,;]+)\s+volume=([^\s,;]+)(?=\s*([,;]|$))")]
    private static partial Regex UnresolvedGrant();
}
