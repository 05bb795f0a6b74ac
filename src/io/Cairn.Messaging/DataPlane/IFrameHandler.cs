using Cairn.Messaging.DataPlane.Frames;

namespace Cairn.Messaging.DataPlane;

/// <summary>
/// Handles the frames and events of a connection. Called from the receive loop, one call at a time, and must not block.
/// </summary>
public interface IFrameHandler
{
    /// <param name="payload">
    /// The payload, which the handler owns. The handler, or the code it passes the buffer to, disposes it once no part
    /// of <paramref name="frame"/> that references it is in use.
    /// </param>
    void OnFrame(DataConnection connection, Frame frame, PooledBuffer payload);

    /// <summary>Called once when the connection has closed. No frames follow.</summary>
    /// <param name="reason">The error, or null if either end closed the connection cleanly.</param>
    void OnClosed(DataConnection connection, Exception? reason);
}
