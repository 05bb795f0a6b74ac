using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Volumes;
using Publication = Cairn.Maps.Wire.Publication;
using PublishedAncestor = Cairn.Maps.Wire.PublishedAncestor;

namespace Cairn.Monitor.State.Attachments;

/// <summary>
/// Derives from a volume's attachments what the OSDs enforce: its writers and its publications in the map. The map also
/// lists the fenced guests and the incoming holder. It survives the loss of all monitors, so these can be rebuilt.
/// </summary>
internal static class AttachmentProjection
{
    /// <summary>This keeps one volume from using up its pool's share of the map.</summary>
    private const int MaxFencedGuests = 8;

    /// <summary>Makes the map agree with the attachments. If it already does, no epoch is created.</summary>
    public static void Update(CatalogEditor editor, CatalogVolume volume)
    {
        // The map is authoritative in the log of release 0.1, and while the catalog is only a restored backup.
        bool isMapAuthoritative = editor.Draft.IsFromRelease01 || !editor.Catalog.IsLoaded(volume.Pool);
        if (isMapAuthoritative || IsCurrent(editor, volume))
        {
            return;
        }

        NamespaceState state = editor.GetLock(volume);
        editor.SetLock(
            state with
            {
                Writers = GetWriters(volume),
                FencedGuests = GetFencedGuests(volume),
                Successor = GetSuccessor(volume),
                PreviousServers = [],
            }
        );

        Publication[] before = [.. editor.GetPublications(volume)];
        Publication[] after = [.. GetPublications(volume)];
        foreach (Publication withdrawn in before.Except(after))
        {
            RemovePublication(editor, volume, withdrawn);
        }

        foreach (Publication added in after.Except(before))
        {
            AddPublication(editor, volume, added);
        }
    }

    /// <summary>Whether the map agrees with the attachments.</summary>
    public static bool IsCurrent(CatalogView view, CatalogVolume volume)
    {
        NamespaceState state = view.GetLock(volume);
        return state.Writers.SequenceEqual(GetWriters(volume))
            && state.FencedGuests.SequenceEqual(GetFencedGuests(volume))
            && state.Successor == GetSuccessor(volume)
            && state.PreviousServers.IsEmpty
            && view.GetPublications(volume).SequenceEqual(GetPublications(volume));
    }

    /// <summary>
    /// Replaces a volume's attachments by those that the map shows, and its saved guests. They are unattended until
    /// their processes register them again. The owners of temporary snapshots are kept, or those would end with them.
    /// </summary>
    public static void Rebuild(CatalogEditor editor, CatalogVolume volume)
    {
        NamespaceState state = editor.GetLock(volume);
        if (editor.Draft.IsFromRelease01 || (state.IsEmpty && volume.Attachments.IsEmpty))
        {
            return;
        }

        List<Attachment> attachments = [.. volume.Attachments.Where(static a => a.OwnsSnapshot)];
        attachments.AddRange(editor.GetPublications(volume).Select(ToAttachment));

        Attachment[] savedGuests = [.. SavedGuests.From(volume.Attachments)];
        Attachment[] holders = [.. ReadHolders(state).Select(holder => AddSavedFields(holder, savedGuests))];
        attachments.AddRange(savedGuests.Where(saved => !holders.Any(holder => IsSavedCopy(saved, holder))));
        attachments.AddRange(holders);
        editor.SetAttachments(volume, attachments);
    }

    /// <summary>Whether an attachment owns the lock. In release 0.1, the lock belonged to a whole process.</summary>
    public static bool IsOwner(NamespaceState state, Attachment attachment)
    {
        NamespaceWriter? process = state.FindWriter(attachment.Entity, attachment.Client.Id);
        return process is { Attachment: 0 } ? attachment.Writable : attachment.IsWriter;
    }

    /// <summary>Returns the attachment of a host to which a volume is published. No process attends it.</summary>
    public static Attachment ToAttachment(Publication publication) =>
        new()
        {
            Entity = publication.Entity,
            Publication = publication,
            Client = new VolumeClientInfo(),
            Unattended = true,
        };

    /// <summary>Gives a host access to a volume and, for a clone, to the snapshots that it reads from.</summary>
    public static void AddPublication(CatalogEditor editor, CatalogVolume volume, Publication publication)
    {
        NamespaceState state = editor.GetLock(volume);
        editor.SetLock(state with { Publications = state.Publications.Add(publication) });
        UpdateCloneCounts(editor, publication, change: +1);
    }

    public static void RemovePublication(CatalogEditor editor, CatalogVolume volume, Publication publication)
    {
        NamespaceState state = editor.GetLock(volume);
        editor.SetLock(state with { Publications = state.Publications.Remove(publication) });
        UpdateCloneCounts(editor, publication, change: -1);
    }

    private static List<Attachment> ReadHolders(NamespaceState state)
    {
        List<Attachment> holders = [.. state.Writers.Where(static w => w.Attachment != 0).Select(ToAttachment)];
        holders.AddRange(state.FencedGuests.Select(static guest => ToAttachment(guest).AsFenced()));
        if (state.Successor is not null)
        {
            holders.Add(new Attachment(ToAttachment(state.Successor)) { Mode = AttachmentMode.Incoming });
        }

        return holders;
    }

    /// <summary>The handles can differ, because the guest may have reconnected since it was saved.</summary>
    private static bool IsSavedCopy(Attachment saved, Attachment holder)
    {
        bool hasSameHandle = HandleKey.Of(saved) == HandleKey.Of(holder);
        return hasSameHandle || (saved.HasSameGuest(holder) && saved.Writable && saved.Shared == holder.Shared);
    }

    /// <summary>Completes a holder from the map with what only the volume directory knows.</summary>
    private static Attachment AddSavedFields(Attachment holder, Attachment[] savedGuests)
    {
        // The map has no export names, so only the handle distinguishes the records of one client under several.
        Attachment? saved = savedGuests.LastOrDefault(guest => HandleKey.Of(guest) == HandleKey.Of(holder));
        saved ??= savedGuests.LastOrDefault(guest => IsSavedCopy(guest, holder));
        if (saved is null)
        {
            return holder;
        }

        // A revoked guest is fenced in the map, unless it has been readmitted since it was saved.
        string revocation = holder.Fenced ? saved.Revocation : "";
        return new Attachment(holder) { ExportName = saved.ExportName, Revocation = revocation };
    }

    private static NamespaceWriter? GetSuccessor(CatalogVolume volume) =>
        volume.Attachments.Where(static a => a.IsIncoming).Select(ToWriter).FirstOrDefault();

    private static ImmutableArray<NamespaceWriter> GetWriters(CatalogVolume volume) =>
        [.. volume.Attachments.Where(static a => a.IsWriter).Select(ToWriter)];

    /// <summary>
    /// An absent device takes no room in the map, because one that resumes without the lock counts as fenced. Its record
    /// is kept in <see cref="SavedGuests"/> instead, where it prevents migrations.
    /// </summary>
    private static ImmutableArray<NamespaceWriter> GetFencedGuests(CatalogVolume volume)
    {
        IEnumerable<Attachment> fenced = volume.Attachments.Where(static a => a.Fenced && a.Guest is not null);
        IEnumerable<Attachment> needed = fenced.Where(static a => !(a.IsDevice && a.Unattended));
        return [.. needed.TakeLast(MaxFencedGuests).Select(ToWriter)];
    }

    private static IEnumerable<Publication> GetPublications(CatalogVolume volume) =>
        volume.Attachments.Select(static a => a.Publication).OfType<Publication>();

    private static NamespaceWriter ToWriter(Attachment attachment) =>
        new(
            attachment.Entity,
            attachment.Client.Id,
            attachment.Client.Host,
            attachment.LockedUnixMs,
            new Epoch(attachment.Generation)
        )
        {
            Attachment = attachment.Number,
            Guest = attachment.Guest,
            IsShared = attachment.Shared,
            HasHandle = true,
        };

    private static Attachment ToAttachment(NamespaceWriter writer) =>
        new()
        {
            Entity = writer.Entity,
            Guest = writer.Guest,
            Client = new VolumeClientInfo
            {
                Id = writer.Incarnation,
                Host = writer.Host,
                Process = "an unknown process",
            },
            Number = writer.Attachment,
            Unattended = true,
            Mode = AttachmentMode.Write,
            Generation = writer.Since.Value,
            LockedUnixMs = writer.SinceUnixMs,
            SinceUnixMs = writer.SinceUnixMs,
            Writable = true,
            Shared = writer.IsShared,
        };

    /// <summary>
    /// Updates a host's access to the snapshots that a published clone depends on. A snapshot has one entry for each
    /// host, which counts the clones that are published there.
    /// </summary>
    /// <param name="change">+1 if the clone has been published, or -1 if it has been unpublished.</param>
    private static void UpdateCloneCounts(CatalogEditor editor, Publication clone, int change)
    {
        foreach (PublishedAncestor ancestor in clone.Ancestors)
        {
            NamespaceId id = new(ancestor.Pool, ancestor.Name);
            NamespaceState state = editor.Map.Namespaces.GetValueOrDefault(id) ?? new NamespaceState(id);
            Publication? oldEntry = state.FindPublication(clone.Entity, ancestor.Snapshot);
            uint cloneCount = (uint)Math.Max(0, (oldEntry?.Clones ?? 0) + change);

            // The ancestor may have been purged after the clone was flattened, and then has no entry to remove.
            if (oldEntry is null && cloneCount == 0)
            {
                continue;
            }

            editor.SetLock(WithCloneCount(state, clone.Entity, ancestor.Snapshot, cloneCount));
        }
    }

    /// <summary>Replaces a host's entry for a snapshot by one with this count, or drops it if the count is 0.</summary>
    private static NamespaceState WithCloneCount(NamespaceState state, string host, ulong snapshot, uint cloneCount)
    {
        Publication? oldEntry = state.FindPublication(host, snapshot);
        var publications = state.Publications.RemoveAll(p => ReferenceEquals(p, oldEntry));
        if (cloneCount > 0)
        {
            Publication newEntry = new()
            {
                Entity = host,
                Snapshot = snapshot,
                Clones = cloneCount,
            };
            publications = publications.Add(newEntry);
        }

        return state with
        {
            Publications = publications,
        };
    }
}
