using Cairn.Configuration;
using Cairn.Maps;
using Cairn.Messaging.DataPlane;
using Cairn.Objects.Operations;
using Microsoft.Extensions.Logging;

namespace Cairn.Client.Objecter;

/// <summary>
/// The OSD sessions, one for each OSD that operations are sent to. A session connects on first use, and reconnects
/// until the map shows the OSD as down or restarted. The objecter's lock guards everything except connecting.
/// </summary>
internal sealed class SessionTable(OsdObjecter objecter, IClientEnvironment environment, ILogger logger)
{
    private readonly Dictionary<OsdId, OsdSession> _sessions = [];
    private readonly CancellationTokenSource _stopping = new();

    public IEnumerable<OsdSession> All => _sessions.Values;

    /// <summary>Returns the session for an OSD. A new session starts connecting.</summary>
    public OsdSession GetOrCreate(OsdId osd, OsdState state)
    {
        if (!_sessions.TryGetValue(osd, out OsdSession? session))
        {
            session = new OsdSession(objecter, osd, HostPort.Parse(state.DataAddress), state.UpFrom);
            _sessions.Add(osd, session);
            Connect(session);
        }

        return session;
    }

    /// <summary>
    /// Closes the sessions with OSD incarnations that are no longer in the map, and connections in another mode.
    /// </summary>
    public void CloseStaleSessions(OsdMap map)
    {
        foreach (OsdSession session in _sessions.Values.ToList())
        {
            OsdState? state = map.GetOsd(session.Osd);
            bool isSameIncarnation = state is { Up: true } && state.UpFrom == session.UpFrom;
            if (!isSameIncarnation)
            {
                session.IsRetired = true;
                _sessions.Remove(session.Osd);
                session.Connection?.Close();
            }
            else if (session.Connection is { HasOutdatedMode: true } connection)
            {
                connection.Close();
            }
        }
    }

    /// <summary>
    /// Removes a session that is unused or cannot be connected. The next operation creates a new one.
    /// </summary>
    public void Remove(OsdSession session)
    {
        if (!session.IsRetired)
        {
            _sessions.Remove(session.Osd);
        }
    }

    /// <summary>Connects, retrying until the session is retired, and notifies the objecter of the outcome.</summary>
    public void Connect(OsdSession session) => _ = ConnectAsync(session);

    /// <summary>Closes the connections and stops connecting. Must not be called under the lock.</summary>
    public async Task CloseAsync(IReadOnlyList<IDataConnection> connections)
    {
        await _stopping.CancelNoContext();
        foreach (IDataConnection connection in connections)
        {
            connection.Close();
        }

        await Task.WhenAll(connections.Select(static c => c.Closed)).NoContext();
    }

    /// <summary>
    /// Connects a session, and notifies the objecter of the outcome. Network errors are retried with a growing delay,
    /// until the session is retired or the client is disposed.
    /// </summary>
    private async Task ConnectAsync(OsdSession session)
    {
        // The caller holds the objecter's lock, and connecting must happen outside it.
        await YieldNoContext();
        while (!_stopping.IsCancellationRequested && !session.IsRetired)
        {
            try
            {
                IDataConnection connection = await environment.ConnectAsync(session, _stopping.Token).NoContext();
                objecter.OnConnected(session, connection);
                return;
            }
            catch (HandshakeException e) when (e.Reason is HandshakeFailure.WrongMode or HandshakeFailure.WrongVersion)
            {
                // The mismatch persists until one side is restarted with different settings. OnUnreachable fails all
                // operations except those on volumes, and connecting is retried only if any of those remain.
                bool hasRemainingOps = objecter.OnUnreachable(session, OpStatus.NotSupported, e, keepVolumeOps: true);
                if (!hasRemainingOps)
                {
                    return;
                }

                ClientLog.ConnectFailed(logger, session.Osd, session.Address, e.Message);
            }
            catch (Exception e) when (e is IOException or TimeoutException)
            {
                ClientLog.ConnectFailed(logger, session.Osd, session.Address, e.Message);
            }
            catch (OperationCanceledException)
            {
                // The client is being disposed.
                return;
            }
            catch (Exception e)
            {
                // This is not a network error, so it would recur. Fail the waiting operations.
                objecter.OnUnreachable(session, OpStatus.IoError, e);
                return;
            }

            TimeSpan delay = TimeSpan.FromMilliseconds(session.GetNextReconnectDelayMs());
            await Task.Delay(delay, environment.Time).NoContext();
        }
    }
}
