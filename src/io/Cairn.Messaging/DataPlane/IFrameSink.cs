using Cairn.Common;
using Cairn.Messaging.DataPlane.Frames;
using Cairn.Security;

namespace Cairn.Messaging.DataPlane;

/// <summary>Where the answer to a request goes: a connection, or a call of the object service.</summary>
public interface IFrameSink
{
    /// <summary>Who asked, proven by its certificate.</summary>
    EntityName Peer { get; }

    /// <summary>The address of the host that it asks from. Empty: not known.</summary>
    string Host => "";

    /// <summary>What the peer's certificate says.</summary>
    Credential Credential { get; }

    /// <summary>Whether the peer is gone.</summary>
    bool IsClosed { get; }

    /// <summary>Data that is sent may be unread (<see cref="Objects.IUnreadBytes"/>), and will not be read.</summary>
    bool TakesFiles => false;

    /// <summary>Sends a frame. Does not block.</summary>
    /// <param name="frame">Its data is lent until <paramref name="release"/> is disposed.</param>
    /// <param name="release">Disposed once, when the frame was sent or dropped, from any thread.</param>
    /// <returns>False if nobody is there any more: the frame was dropped.</returns>
    bool Send(Frame frame, IDisposable? release = null);
}
