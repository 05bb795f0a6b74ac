using System.Text.RegularExpressions;
using Cairn.Maps.Auth;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Applying;

namespace Cairn.Monitor.State.Volumes;

/// <summary>
/// Binds per-volume grants to volume IDs, so that a grant survives a rename and never applies to another volume.
/// </summary>
internal static partial class VolumeGrantResolver
{
    /// <returns>The refusal, or null if <paramref name="caps"/> has been resolved.</returns>
    public static ChangeResult? Resolve(Draft draft, ref ClientCaps caps)
    {
        if (draft.Map.VolumeFences is null)
        {
            return CatalogProfile().IsMatch($"{caps.Mon},{caps.Osd}")
                ? ChangeResult.Invalid(
                    ErrorCode.VolumeCatalogLoading,
                    "to use this volume profile, create a pool first"
                )
                : null;
        }

        CatalogView view = new(draft.Map, draft.Volumes);
        string AddIds(string text) =>
            UnresolvedGrant()
                .Replace(text, match =>
                {
                    (string pool, string name) = (
                        match.Groups[1].Value.Trim('"', '\''),
                        match.Groups[2].Value.Trim('"', '\'')
                    );
                    long poolId = draft.Map.FindPool(pool)?.Id
                        ?? throw new VolumeRefusedException(ErrorCode.PoolNotFound, $"pool '{pool}' does not exist");
                    return $"{match.Value} id={view.Find(new VolumeTarget { Pool = poolId, Name = name }, VolumeAccess.Read, "").Record.Id}";
                });
        try
        {
            caps = new ClientCaps(AddIds(caps.Mon), AddIds(caps.Osd));
            return null;
        }
        catch (VolumeRefusedException refused)
        {
            return refused.Result;
        }
    }

    [GeneratedRegex(@"profile\s+volumes(-|\s+pool=[^\s,;]+\s+volume=)")]
    private static partial Regex CatalogProfile();

    [GeneratedRegex(@"pool=([^\s,;]+)\s+volume=([^\s,;]+)(?=\s*([,;]|$))")]
    private static partial Regex UnresolvedGrant();
}
