using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Sessions;
using Google.Protobuf;

namespace Cairn.Monitor.Certificates;

/// <summary>Reads the result of redeeming a join token from this monitor's own copy of the replicated state.</summary>
/// <remarks>
/// Only that result may be signed. The reply to a command comes from any member, and the thief of a monitor's key can
/// run one. A certificate for an invented reply would have no lineage, and a generation that no revocation reaches.
/// </remarks>
internal sealed class RedemptionLookup(StateFeed feed, ByteString commandId)
{
    /// <returns>Null if this monitor has not applied the command.</returns>
    public CommandResult? Find()
    {
        MonitorState state = feed.State;
        return state.Sessions.FindResult(CommandSessionTable.Monitors, new() { Id = commandId })?.ToWire();
    }

    /// <summary>Replaces a reply that reports success with the result that this monitor has computed itself.</summary>
    /// <returns>Null if the command is missing from the epoch that the reply names.</returns>
    public async Task<CommandResult?> ConfirmAsync(CommandResult reply, CancellationToken cancellationToken)
    {
        // Nothing is signed for a refusal, and the log may not contain it.
        if (reply.Status != CommandStatus.Ok)
        {
            return reply;
        }

        await feed.WaitForEpochAsync(new Epoch(reply.Epoch), cancellationToken);
        return Find();
    }
}
