using Cairn.Common;
using Cairn.Configuration;
using Cairn.Maps;
using Cairn.Messaging.DataPlane;
using Cairn.Objects.Operations;
using Microsoft.Extensions.Logging;

namespace Cairn.Client.Objecter;

/// <summary>
/// The sessions with OSDs, one for each OSD that operations go to. A session connects when first needed, and reconnects until the map shows
/// the OSD down or restarted. The objecter's lock guards everything except the connecting itself.
/// </summary>
internal sealed class SessionTable(OsdObjecter objecter, DataConnector connector, ILogger logger)
{
    private readonly Dictionary<OsdId, OsdSession> _sessions = [];
    private readonly CancellationTokenSource _stopping = new();

    public IEnumerable<OsdSession> All => _sessions.Values;

    /// <summary>The session with an OSD. A new one begins to connect.</summary>
    public OsdSession Get(OsdId osd, OsdState state)
    {
        if (!_sessions.TryGetValue(osd, out OsdSession? session))
        {
            session = new OsdSession(objecter, osd, HostPort.Parse(state.DataAddress), state.UpFrom);
            _sessions.Add(osd, session);
            Connect(session);
        }

        return session;
    }

    /// <summary>Ends the sessions with incarnations of OSDs that the map no longer has.</summary>
    public void Retire(OsdMap map)
    {
        foreach (OsdSession session in _sessions.Values.ToList())
        {
            if (map.Osd(session.Osd) is not { Up: true } state || state.UpFrom != session.UpFrom)
            {
                session.IsRetired = true;
                _sessions.Remove(session.Osd);
                session.Connection?.Close();
            }
        }
    }

    /// <summary>Forgets a session that nobody needs, or that can't be connected. The next operation makes another.</summary>
    public void Drop(OsdSession session)
    {
        if (!session.IsRetired)
        {
            _sessions.Remove(session.Osd);
        }
    }

    /// <summary>Connects, again and again until the session is retired. The objecter hears of the outcome.</summary>
    public void Connect(OsdSession session) => _ = ConnectAsync(session);

    /// <summary>Closes the connections and stops connecting. Don't call this under the lock.</summary>
    public async Task CloseAsync(IReadOnlyList<DataConnection> connections)
    {
        await _stopping.CancelAsync().ConfigureAwait(false);
        foreach (DataConnection connection in connections)
        {
            connection.Close();
        }

        await Task.WhenAll(connections.Select(static c => c.Closed)).ConfigureAwait(false);
    }

    private async Task ConnectAsync(OsdSession session)
    {
        // Callers hold the lock.
        await Task.Yield();
        while (!_stopping.IsCancellationRequested && !session.IsRetired)
        {
            try
            {
                objecter.OnOpened(session, await connector.ConnectAsync(
                    session.Address, EntityName.Osd(session.Osd.Value), session, _stopping.Token).ConfigureAwait(false));
                return;
            }
            catch (HandshakeException e) when (e.Reason is HandshakeFailure.WrongMode or HandshakeFailure.WrongVersion)
            {
                // This lasts until one side is restarted with other settings. Only operations on volumes wait for that.
                if (!objecter.OnUnreachable(session, OpStatus.NotSupported, e, disksWait: true))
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
                return;
            }
            catch (Exception e)
            {
                // This is not a network error, so it would recur. The waiting callers must be told.
                objecter.OnUnreachable(session, OpStatus.IoError, e);
                return;
            }

            await Task.Delay(TimeSpan.FromMilliseconds(session.NextBackoffMs()), connector.Time).ConfigureAwait(false);
        }
    }
}
