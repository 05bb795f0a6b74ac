using Cairn.Maps;
using Cairn.Maps.Commands;
using Google.Protobuf;

namespace Cairn.Client;

/// <summary>The low-level operations on which libraries such as Cairn.Volumes build.</summary>
public sealed partial class CairnClient
{
    /// <summary>The client's entity name, such as "client.admin".</summary>
    public string Entity { get; }

    /// <summary>The epoch of the client's latest map, or 0 until it is connected.</summary>
    public long Epoch => LatestMap?.Epoch.Value ?? 0;

    /// <summary>Opens a pool by its ID, according to the client's latest map.</summary>
    /// <param name="id">See <see cref="PoolContext.PoolId"/>.</param>
    /// <returns>The context for the pool's default namespace.</returns>
    /// <exception cref="PoolNotFoundException">The pool does not exist.</exception>
    public PoolContext OpenPool(long id)
    {
        if (_isDisposed)
        {
            throw new ObjectDisposedException(nameof(CairnClient));
        }

        OsdMap? map = LatestMap;
        if (map is null || !map.Pools.TryGetValue(id, out Pool? pool))
        {
            throw new PoolNotFoundException($"pool {id} no longer exists");
        }

        return CreatePoolContext(map, pool);
    }

    /// <summary>Waits until the client has the map of an epoch, or a later one.</summary>
    /// <param name="epoch">The epoch.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <returns>A task that completes when the map has arrived.</returns>
    public Task WaitForEpochAsync(long epoch, CancellationToken cancellationToken = default) =>
        WaitForMapAsync(new Epoch(checked((uint)epoch)), cancellationToken);

    /// <summary>Waits until the client has the map that is the latest at the time of the call.</summary>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <returns>A task that completes when the map has arrived.</returns>
    /// <exception cref="CairnException">The monitors could not be reached.</exception>
    public Task RefreshMapAsync(CancellationToken cancellationToken = default) => RefreshAsync(cancellationToken);

    /// <summary>Sends a command to the monitors until there is a response. It is applied at most once.</summary>
    /// <param name="command">
    /// A serialized <c>cairn.commands.Command</c>; see commands.proto. The client sets its ID and session. If it has an
    /// ID already, another call with that ID gets the same result while the monitors have it, for at most an hour.
    /// </param>
    /// <param name="cancellationToken">Cancels the wait. The command may still be applied.</param>
    /// <returns>
    /// A serialized <c>cairn.commands.CommandResult</c>, which may be a refusal. The client has the map of its epoch.
    /// </returns>
    /// <exception cref="OperationTimeoutException">
    /// The monitors had no quorum within <c>rados_mon_op_timeout</c>.
    /// </exception>
    /// <exception cref="CairnException">
    /// <see cref="CairnStatus.OutcomeUnknown"/>: the monitors no longer know whether they have applied the command.
    /// </exception>
    /// <remarks>Source: librados, <c>rados_mon_command</c>.</remarks>
    public async Task<byte[]> SendCommandAsync(
        ReadOnlyMemory<byte> command,
        CancellationToken cancellationToken = default
    )
    {
        await ConnectAsync(cancellationToken).NoContext();

        Command parsed = Command.Parser.ParseFrom(command.Span);
        OsdMap map = Map;
        if (parsed.Volume is not null)
        {
            parsed.Volume.KnownEpoch = map.Epoch.Value;
            parsed.Volume.KnownDigest = map.Digest;
        }

        Task<CommandResult> call = Monitors.SubmitCommandAsync(parsed, cancellationToken);
        CommandResult result = await AwaitMonitorCallAsync(call, isChange: true).NoContext();
        await WaitForEpochAsync(result.Epoch, cancellationToken).NoContext();
        return result.ToByteArray();
    }
}
