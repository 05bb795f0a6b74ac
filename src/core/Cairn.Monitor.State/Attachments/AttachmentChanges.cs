using Cairn.Maps.Volumes;

namespace Cairn.Monitor.State.Attachments;

/// <summary>The transitions of one attachment. Each returns a copy, because stored messages never change.</summary>
internal static class AttachmentChanges
{
    public static Attachment AsWriter(this Attachment attachment, uint generation, long nowUnixMs) =>
        new(attachment)
        {
            Mode = AttachmentMode.Write,
            Generation = generation,
            LockedUnixMs = attachment.IsWriter ? attachment.LockedUnixMs : nowUnixMs,
        };

    /// <summary>The OSDs reject the writes of a suspended writer, but it can claim a new generation.</summary>
    public static Attachment AsSuspended(this Attachment writer) =>
        new(writer) { Generation = Attachment.SuspendedGeneration };

    /// <summary>Takes away the lock, or the right to succeed its owner.</summary>
    public static Attachment AsFenced(this Attachment attachment) =>
        new(attachment)
        {
            Mode = AttachmentMode.Read,
            Generation = 0,
            Fenced = true,
        };

    /// <summary>The guest has replaced its own connection. Only that connection is stale, and not the guest.</summary>
    public static Attachment AsLostConnection(this Attachment attachment) =>
        new(attachment.AsFenced()) { Guest = null, ExportName = "" };

    public static Attachment AsUnattended(this Attachment attachment) => new(attachment) { Unattended = true };

    /// <summary>Ends all use of the volume. An earlier reason is kept.</summary>
    public static Attachment AsRevoked(this Attachment attachment, string reason)
    {
        if (attachment.IsRevoked)
        {
            return attachment;
        }

        Attachment reader = attachment.Mode == AttachmentMode.Read ? attachment : attachment.AsFenced();
        return new Attachment(reader)
        {
            Revocation = reason,
            Unattended = true,
            Publication = null,
        };
    }
}
