using Cairn.Maps.Volumes;
using Cairn.Maps.Wire;
using Cairn.Monitor.State.Volumes;

namespace Cairn.Monitor.State.Attachments;

/// <summary>Reports to an NBD server what its guests, and those of its predecessors, have open.</summary>
internal static class GuestFinder
{
    /// <summary>This is far more than the connections of one server, and keeps the reply within its limit.</summary>
    private const int MaxResults = 10_000;

    /// <summary>Answers the query. Only one for a whole endpoint, which a server sends once, has to scan.</summary>
    public static VolumeReply Find(CatalogView view, VolumeFindGuests query)
    {
        VolumeCatalog catalog = view.Catalog;
        IEnumerable<VolumeKey> keys =
            query.ExportName.Length > 0
                ? catalog.Exports.GetValueOrDefault(query.ExportName, [])
                : ListVolumesWithGuests(view);

        List<GuestAttachment> found = [];
        foreach (VolumeKey key in keys.Where(key => catalog.IsLoaded(key.Pool)))
        {
            VolumeTarget target = new() { Pool = key.Pool, Id = key.Id };
            CatalogVolume volume = catalog.Find(key)!;
            IEnumerable<Attachment> matching = volume.Attachments.Where(a =>
                a.Entity == view.Entity && Matches(a, query)
            );
            found.AddRange(matching.Select(a => new GuestAttachment { Volume = target, Attachment = a }));
        }

        IEnumerable<Attachment> orphans = catalog.Orphans.All.Where(a => a.Entity == view.Entity && Matches(a, query));
        found.AddRange(orphans.Select(static a => new GuestAttachment { Volume = new VolumeTarget(), Attachment = a }));
        if (query.ExportName.Length > 0)
        {
            found = PreferOwnRecords(view, query.Guest, found);
        }

        return new VolumeReply { Guests = { found.Take(MaxResults) } };
    }

    /// <summary>The records from other addresses and servers apply only to a guest that has none of its own.</summary>
    private static List<GuestAttachment> PreferOwnRecords(CatalogView view, GuestId? guest, List<GuestAttachment> found)
    {
        List<GuestAttachment> own = found.FindAll(record => BelongsTo(record.Attachment, guest));
        if (own.Count > 0)
        {
            return own;
        }

        // After a monitor recovery, the guest's record can be in any pool that has had volumes.
        foreach (long pool in view.Catalog.Pools.Keys)
        {
            view.RequireLoaded(pool);
        }

        return [.. found.OrderByDescending(static record => record.Attachment.IsRevoked)];
    }

    /// <summary>An attachment that was rebuilt may have no export name, so the map is searched too.</summary>
    private static IEnumerable<VolumeKey> ListVolumesWithGuests(CatalogView view)
    {
        view.RequireAllPoolsLoaded();

        VolumeCatalog catalog = view.Catalog;
        IEnumerable<CatalogVolume> inMap = view
            .Map.Namespaces.Keys.Select(catalog.FindByNamespace)
            .OfType<CatalogVolume>();
        IEnumerable<VolumeKey> exported = catalog.Exports.Values.SelectMany(static volumes => volumes);
        return exported.Union(inMap.Select(static volume => volume.Key));
    }

    private static bool BelongsTo(Attachment attachment, GuestId? guest) =>
        attachment.HasSameGuest(new Attachment { Guest = guest, ExportName = attachment.ExportName });

    private static bool Matches(Attachment attachment, VolumeFindGuests query)
    {
        GuestId? guest = attachment.Guest;
        if (guest is null || query.Guest is null)
        {
            return false;
        }

        if (query.ExportName.Length > 0)
        {
            Attachment wanted = new() { Guest = query.Guest, ExportName = query.ExportName };
            bool mayBeGuest = attachment.HasSameGuest(wanted) || attachment.MayHaveBecome(wanted);
            return mayBeGuest && attachment.ExportName == query.ExportName;
        }

        return guest.Kind == query.Guest.Kind && guest.Endpoint == query.Guest.Endpoint;
    }
}
