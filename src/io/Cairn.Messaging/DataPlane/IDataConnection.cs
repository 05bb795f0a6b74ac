using Cairn.Messaging.DataPlane.Frames;

namespace Cairn.Messaging.DataPlane;

/// <summary>
/// What the client library needs of a <see cref="DataConnection"/>. The simulator has the other implementation.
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
