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
    /// <summary>For each call that has no reply yet, the action that sends its request.</summary>
    private readonly List<Action> _unanswered = [];

    private OsdMap _map = simCluster.Monitor.Map;
    private IMapSink? _sink;
    private CommandSubmitter? _commands;

    public MonitorException? Fault => null;

    public IEnumerable<MonitorService.MonitorServiceClient> Clients => throw CreateNoGrpcError();

    public void Subscribe(OsdMap? knownMap, IMapSink sink, bool isOsd = false)
    {
        _sink = sink;
        sink.OnMap(_map);
    }

    public async Task<CommandResult> SubmitCommandAsync(Command command, CancellationToken cancellationToken)
    {
        _commands ??= new CommandSubmitter(process.Time, CreateCommandId);
        CommandResult result = await _commands.SubmitAsync(command, sent => SendCommandAsync(sent, cancellationToken));
        if (process.HoldResult is not null)
        {
            await process.HoldResult(command);
        }

        return result;
    }

    public Task<Epoch> GetLatestEpochAsync(CancellationToken cancellationToken) =>
        CallAsync<Epoch>(ServeLatestEpoch, cancellationToken);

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
        if (!_map.IsFollowedBy(maps, past))
        {
            return;
        }

        foreach (OsdMap map in maps)
        {
            if (map.Epoch > _map.Epoch)
            {
                _map = map;
                _sink?.OnMap(map);
            }
        }
    }

    public void RenewSubscription()
    {
        Epoch after = _map.Epoch;
        SendToMonitor(() => simCluster.Monitor.OnMapRequest(process.Address, after));
    }

    public void ResendCalls()
    {
        foreach (Action send in _unanswered)
        {
            send();
        }
    }

    private static NotSupportedException CreateNoGrpcError() =>
        new("the simulated monitors serve only commands and maps");

    private static string Describe(Command command) =>
        command.Volume is null
            ? $"{command.ActionCase}{command.Operation?.ActionCase}"
            : $"Volume{command.Volume.ActionCase} #{command.Volume.Handle}";

    private async Task<CommandResult> SendCommandAsync(Command command, CancellationToken cancellationToken)
    {
        CommandResult result = await CallAsync<CommandResult>(
            reply => simCluster.Monitor.Serve(command.Clone(), reply, process),
            cancellationToken
        );
        simCluster.Trace($"{process.Address}: {Describe(command)}: {result.Status} in e{result.Epoch}");
        return result;
    }

    private ByteString CreateCommandId()
    {
        byte[] firstHalf = BitConverter.GetBytes(random.NextULong());
        byte[] secondHalf = BitConverter.GetBytes(random.NextULong());
        return ByteString.CopyFrom([.. firstHalf, .. secondHalf]);
    }

    private void ServeLatestEpoch(Action<Epoch> reply)
    {
        if (!simCluster.Monitor.HasLostHistory)
        {
            reply(simCluster.Monitor.Map.Epoch);
        }
    }

    private void SendToMonitor(Action arrive) => simCluster.Network.Send(process.Address, Address.Monitor, arrive);

    private void SendToClient(Action arrive) =>
        simCluster.Network.Send(Address.Monitor, process.Address, () => process.Run(arrive));

    /// <summary>Sends a request to the monitor, and returns the first reply that arrives.</summary>
    /// <param name="serve">
    /// Runs at the monitor each time the request arrives, and is given the function that sends a reply.
    /// </param>
    private async Task<T> CallAsync<T>(Action<Action<T>> serve, CancellationToken cancellationToken)
    {
        cancellationToken.ThrowIfCancellationRequested();

        TaskCompletionSource<T> reply = new();
        void SendReply(T result) => SendToClient(() => reply.TrySetResult(result));
        Action send = () => SendToMonitor(() => serve(SendReply));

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
