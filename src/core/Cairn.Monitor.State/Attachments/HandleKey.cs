using Cairn.Maps.Volumes;

namespace Cairn.Monitor.State.Attachments;

/// <summary>Identifies one handle of one process.</summary>
internal readonly record struct HandleKey(string Entity, ulong Client, ulong Number)
{
    public static HandleKey Of(Attachment attachment) =>
        new(attachment.Entity, attachment.Client.Id, attachment.Number);
}
