using Cairn.Messaging.DataPlane.Frames;

namespace Cairn.Messaging.DataPlane;

/// <summary>
/// The members of <see cref="DataConnection"/> that the client library uses. The simulator implements them too.
/// </summary>
public interface IDataConnection
{
    bool IsClosed { get; }

    /// <inheritdoc cref="DataConnection.HasOutdatedMode"/>
    bool HasOutdatedMode => false;

    /// <inheritdoc cref="DataConnection.Closed"/>
    Task Closed { get; }

    /// <inheritdoc cref="IFrameSink.Send"/>
    bool Send(Frame frame, IDisposable? release = null);

    /// <inheritdoc cref="DataConnection.Enqueue"/>
    bool Enqueue(Frame frame, IDisposable? release = null);

    /// <inheritdoc cref="DataConnection.Flush"/>
    void Flush();

    /// <inheritdoc cref="DataConnection.Close"/>
    void Close(Exception? closeReason = null);
}
