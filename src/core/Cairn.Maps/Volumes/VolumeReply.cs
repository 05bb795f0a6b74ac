namespace Cairn.Maps.Volumes;

public sealed partial class VolumeReply
{
    /// <summary>Returns how long the clients that a command has evicted may still use their caches.</summary>
    public static TimeSpan GetLeaseWait(VolumeReply? reply) =>
        reply?.Evicted > 0 ? TimeSpan.FromMilliseconds(Attachment.LeaseMs) : TimeSpan.Zero;
}
