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
        return new VolumeReply { Guests = { found.Take(MaxResults) } };
    }

    /// <summary>Attachments that were rebuilt from the map have no export name, so the map is searched too.</summary>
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

    private static bool Matches(Attachment attachment, VolumeFindGuests query)
    {
        GuestId? guest = attachment.Guest;
        if (guest is null || query.Guest is null)
        {
            return false;
        }

        if (query.ExportName.Length > 0)
        {
            return attachment.ExportName == query.ExportName && guest.Equals(query.Guest);
        }

        return guest.Kind == query.Guest.Kind && guest.Endpoint == query.Guest.Endpoint;
    }
}
