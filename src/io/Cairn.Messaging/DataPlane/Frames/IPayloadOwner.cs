namespace Cairn.Messaging.DataPlane.Frames;

/// <summary>
/// The owner of a request's payload, which may need its buffers back while the frame is still queued. Thread-safe.
/// </summary>
public interface IPayloadOwner
{
    /// <summary>Whether the buffers may have been reused. It must become true before they are.</summary>
    bool HasWithdrawnPayload { get; }
}
