using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Provisioning.Disks;
using Cairn.Store;
using Cairn.Store.Tools;

namespace Cairn.Osd.Disks;

/// <summary>Applies the rule of <see cref="WipePlanner"/> to <c>cairn-osd zap</c>, which leaves the host as it is.</summary>
internal static class ZapPolicy
{
    /// <inheritdoc cref="WipePlanner.GetRefusalReason"/>
    public static string? GetRefusalReason(DiskContent content, Guid fsid, OsdMap? map, IEnumerable<PgStat>? pgs)
    {
        StoreIdentity? store = content.Owner;
        DiskOwner? owner = store is null ? null : new DiskOwner(store.Fsid, store.OsdUuid, store.OsdId);
        bool isEmpty = content.Kind == DiskContentKind.Empty;
        return WipePlanner.GetRefusalReason(isEmpty, $"{content}", owner, fsid, map, pgs);
    }
}
