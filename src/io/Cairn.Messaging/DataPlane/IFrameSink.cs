using Cairn.Common;
using Cairn.Messaging.DataPlane.Frames;
using Cairn.Security;

namespace Cairn.Messaging.DataPlane;

/// <summary>The destination of the reply to a request: a connection, or a call to the object service.</summary>
public interface IFrameSink
{
    /// <summary>The requester, as authenticated by its certificate.</summary>
    EntityName Peer { get; }

    /// <summary>The address of the requester's host, or an empty string if it is unknown.</summary>
    string Host => "";

    /// <summary>The credential from the peer's certificate.</summary>
    Credential Credential { get; }

    /// <summary>Whether the peer has disconnected.</summary>
    bool IsClosed { get; }

    /// <summary>
    /// Whether data that has not been read from disk (<see cref="Objects.IDeferredData"/>) can be sent without reading
    /// it into memory.
    /// </summary>
    bool SupportsSendFile => false;

    /// <summary>The number of bytes that wait to be sent, including an overhead for each frame.</summary>
    long QueuedBytes => 0;

    /// <summary>Sends a frame. Does not block.</summary>
    /// <param name="frame">The frame. Its data is borrowed until <paramref name="release"/> is disposed.</param>
    /// <param name="release">Disposed exactly once, on any thread, when the frame has been sent or dropped.</param>
    /// <returns>False if the peer has disconnected and the frame was dropped.</returns>
    bool Send(Frame frame, IDisposable? release = null);
}
