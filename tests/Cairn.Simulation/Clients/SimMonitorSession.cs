using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.History;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Network;
using Cairn.Simulation.Randomness;
using Google.Protobuf;
using Grpc.Core;

namespace Cairn.Simulation.Clients;

/// <summary>
/// A client's session with <see cref="SimMonitor"/>, in place of the gRPC session. A call is resent when the connection
/// is lost and about once a second, until it is answered or times out.
/// </summary>
internal sealed class SimMonitorSession(
    SimCluster simCluster,
    ClientProcess process,
    SeededRandom random,
    TimeSpan callTimeout
) : IMonitorSession
{
    private readonly List<Action> _unanswered = [];
    private OsdMap _map = simCluster.Monitor.Map;
    private IMapSink? _sink;

    public MonitorException? Fault => null;

    public IEnumerable<MonitorService.MonitorServiceClient> Clients => throw CreateNoGrpcError();

    public void Subscribe(OsdMap? knownMap, IMapSink sink, bool isOsd = false)
    {
        _sink = sink;
        sink.OnMap(_map);
    }

    public async Task<CommandResult> SubmitCommandAsync(Command command, CancellationToken cancellationToken)
    {
        Command sent = command.Clone();
        if (sent.Id.IsEmpty)
        {
            sent.Id = ByteString.CopyFrom([
                .. BitConverter.GetBytes(random.NextULong()),
                .. BitConverter.GetBytes(random.NextULong()),
            ]);
        }

        CommandResult result = await CallAsync<CommandResult>(
            reply => simCluster.Monitor.Serve(sent.Clone(), reply, process),
            cancellationToken
        );
        simCluster.Trace($"{process.Address}: {sent.ActionCase}: {result.Status} in e{result.Epoch}");
        await (process.HoldResult?.Invoke(sent) ?? Task.CompletedTask);
        return result;
    }

    public Task<Epoch> GetLatestEpochAsync(CancellationToken cancellationToken) =>
        CallAsync<Epoch>(
            reply =>
            {
                if (!simCluster.Monitor.HasLostHistory)
                {
                    reply(simCluster.Monitor.Map.Epoch);
                }
            },
            cancellationToken
        );

    Task<T> IMonitorSession.CallAsync<T>(
        Func<MonitorService.MonitorServiceClient, CallOptions, AsyncUnaryCall<T>> call,
        CancellationToken cancellationToken
    ) => throw CreateNoGrpcError();

    public ValueTask DisposeAsync()
    {
        _sink = null;
        _unanswered.Clear();
        return ValueTask.CompletedTask;
    }

    public void OnMaps(IReadOnlyList<OsdMap> maps, MapVersion? past)
    {
        if (_map.IsFollowedBy(maps, past))
        {
            foreach (OsdMap map in maps.Where(m => m.Epoch > _map.Epoch))
            {
                _map = map;
                _sink?.OnMap(map);
            }
        }
    }

    public void RenewSubscription()
    {
        Epoch after = _map.Epoch;
        simCluster.Network.Send(process.Address, Address.Monitor, () =>
            simCluster.Monitor.OnMapRequest(process.Address, after)
        );
    }

    public void ResendCalls() => _unanswered.ForEach(static send => send());

    private static NotSupportedException CreateNoGrpcError() =>
        new("the simulated monitors serve only commands and maps");

    /// <param name="serve">
    /// Runs at the monitor each time the request arrives, and is given the function that sends a reply.
    /// </param>
    private async Task<T> CallAsync<T>(Action<Action<T>> serve, CancellationToken cancellationToken)
    {
        cancellationToken.ThrowIfCancellationRequested();
        TaskCompletionSource<T> reply = new();
        Action send = () =>
            simCluster.Network.Send(process.Address, Address.Monitor, () =>
                serve(result =>
                    simCluster.Network.Send(Address.Monitor, process.Address, () =>
                        process.Run(() => reply.TrySetResult(result))
                    )
                )
            );
        _unanswered.Add(send);
        send();
        try
        {
            return await reply.Task.WaitAsync(callTimeout, process.Time, cancellationToken);
        }
        catch (TimeoutException)
        {
            throw new MonitorException(
                StatusCode.Unavailable,
                $"no monitor was available within {callTimeout.TotalSeconds}s"
            );
        }
        finally
        {
            _unanswered.Remove(send);
        }
    }
}
