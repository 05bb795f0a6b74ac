using Google.Protobuf;

namespace Cairn.Maps.Volumes;

/// <summary>
/// The entries of a <see cref="VolumeDirectory"/> for NBD clients and stale devices. No process registers an absent
/// guest again, so recovered monitors need these entries to know what an NBD client had open when it reconnects, and to
/// refuse the migration of a virtual machine whose device is stale.
/// </summary>
public static class SavedGuests
{
    /// <summary>Takes the place of the volume ID for the guests of volumes that no longer exist.</summary>
    public const string OrphansId = "orphans";

    private const string KeyPrefix = "guest/";

    /// <summary>Returns the guests to save, as absent readers. Only the map says who has the lock.</summary>
    public static IEnumerable<Attachment> From(IEnumerable<Attachment> attachments) =>
        attachments.Where(IsSaved).Select(ToAbsentReader);

    public static IEnumerable<KeyValuePair<string, byte[]>> Encode(string volumeId, IEnumerable<Attachment> attachments)
    {
        string GetKey(Attachment guest) => $"{KeyPrefix}{volumeId}/{guest.Entity}/{guest.Client.Id:x}/{guest.Number:x}";

        // A handle always has the same key, so an interrupted save cannot leave two versions of it.
        return From(attachments)
            .DistinctBy(GetKey)
            .Select(guest => KeyValuePair.Create(GetKey(guest), guest.ToByteArray()));
    }

    /// <summary>Returns the guests by volume ID, oldest first. Malformed entries are ignored.</summary>
    public static ILookup<string, Attachment> Decode(IEnumerable<KeyValuePair<string, byte[]>> entries)
    {
        List<Entry> guests = [];
        foreach ((string key, byte[] value) in entries.Where(static e => IsGuestKey(e.Key)))
        {
            Attachment? stored = VolumeDirectory.TryParse(Attachment.Parser, value);
            if (stored?.Client is not null && IsSaved(stored))
            {
                guests.Add(new Entry(VolumeId: key.Split('/')[1], ToAbsentReader(stored)));
            }
        }

        return guests.OrderBy(static e => e.Guest.SinceUnixMs).ToLookup(static e => e.VolumeId, static e => e.Guest);
    }

    private static bool IsSaved(Attachment attachment) => attachment.IsNbdClient || attachment.IsStaleDevice;

    private static bool IsGuestKey(string key) => key.StartsWith(KeyPrefix, StringComparison.Ordinal);

    private static Attachment ToAbsentReader(Attachment attachment) =>
        new()
        {
            Entity = attachment.Entity,
            Guest = attachment.Guest,
            Client = attachment.Client,
            Number = attachment.Number,
            Unattended = true,
            Fenced = attachment.Fenced,
            Revocation = attachment.Revocation,
            Snapshot = attachment.Snapshot,
            Writable = attachment.Writable,
            Shared = attachment.Shared,
            ExportName = attachment.ExportName,
            SinceUnixMs = attachment.SinceUnixMs,
        };

    private readonly record struct Entry(string VolumeId, Attachment Guest);
}
