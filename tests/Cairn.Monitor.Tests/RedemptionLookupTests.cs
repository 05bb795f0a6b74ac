using Cairn.Maps.Commands;
using Cairn.Monitor.Certificates;
using Cairn.Monitor.Feeds;
using Google.Protobuf;

namespace Cairn.Monitor.Tests;

/// <summary>Plays a member that the thief of a monitor's key runs.</summary>
public sealed class RedemptionLookupTests
{
    private readonly RedemptionLookup _lookup = new(new StateFeed(), ByteString.CopyFrom(new byte[16]));

    [Fact]
    public async Task A_reported_success_that_is_not_in_the_replicated_state_is_discarded()
    {
        CommandResult invented = new()
        {
            Status = CommandStatus.Ok,
            RedeemedEntity = "client.admin",
            Generation = 1_000_000,
        };

        Assert.Null(await _lookup.ConfirmAsync(invented, CancellationToken.None));
    }

    [Fact]
    public async Task A_reported_success_in_a_future_epoch_is_not_believed_meanwhile()
    {
        using CancellationTokenSource timeout = new();
        CommandResult invented = new() { Status = CommandStatus.Ok, Epoch = 1000 };

        Task<CommandResult?> confirmation = _lookup.ConfirmAsync(invented, timeout.Token);
        await timeout.CancelAsync();

        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => confirmation);
    }
}
