using Cairn.Configuration;
using Cairn.Maps;
using Cairn.Messaging.DataPlane;
using Cairn.Messaging.DataPlane.Frames;

namespace Cairn.Client.Objecter;

/// <summary>
/// The single connection to an OSD, established on first use and reestablished when it breaks. Its state is guarded by
/// the objecter's lock.
/// </summary>
internal sealed class OsdSession(OsdObjecter objecter, OsdId osd, HostPort address, Epoch upFrom) : IFrameHandler
{
    private const int MinReconnectDelayMs = 20;
    private const int MaxReconnectDelayMs = 1000;

    private int _reconnectDelayMs = MinReconnectDelayMs;

    public OsdId Osd { get; } = osd;

    public HostPort Address { get; } = address;

    /// <summary>The epoch in which the OSD came up. A restarted OSD gets a new session.</summary>
    public Epoch UpFrom { get; } = upFrom;

    /// <summary>The connection, or null while connecting.</summary>
    public IDataConnection? Connection { get; set; }

    /// <summary>
    /// Whether this incarnation of the OSD is no longer in the map, so that the session must not reconnect.
    /// </summary>
    public bool IsRetired { get; set; }

    /// <summary>
    /// Whether the connection, or the one being established, may use a certificate that has since been replaced.
    /// </summary>
    public bool HasOldCertificate { get; set; }

    /// <summary>Whether the connection is holding operations for a batch.</summary>
    public bool HoldsOps { get; set; }

    public SessionBackoffs Backoffs { get; } = new();

    /// <summary>Returns the delay before the next connection attempt, and doubles the delay after that.</summary>
    public int GetNextReconnectDelayMs()
    {
        int delayMs = _reconnectDelayMs;
        _reconnectDelayMs = Math.Min(_reconnectDelayMs * 2, MaxReconnectDelayMs);
        return delayMs;
    }

    public void ResetReconnectDelay() => _reconnectDelayMs = MinReconnectDelayMs;

    void IFrameHandler.OnFrame(DataConnection connection, Frame frame, PooledBuffer payload)
    {
        OnFrame(frame, payload);
        if (connection.HasOutdatedMode)
        {
            connection.Close(); // The session reconnects and resends.
        }
    }

    void IFrameHandler.OnClosed(DataConnection connection, Exception? reason) => OnClosed(connection, reason);

    /// <inheritdoc cref="IFrameHandler.OnFrame"/>
    public void OnFrame(Frame frame, PooledBuffer payload)
    {
        switch (frame)
        {
            case OsdOpReplyFrame reply:
                objecter.OnReply(reply.Reply, payload);
                break;
            case OpRejectedFrame rejected:
                objecter.OnRejected(this, rejected);
                payload.Dispose();
                break;
            default:
                // Map notices and similar frames are ignored, because maps come from the monitors.
                payload.Dispose();
                break;
        }
    }

    /// <inheritdoc cref="IFrameHandler.OnClosed"/>
    public void OnClosed(IDataConnection connection, Exception? reason) => objecter.OnClosed(this, connection, reason);
}
