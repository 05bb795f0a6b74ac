using Cairn.Client;
using Cairn.Maps.Commands;
using Cairn.Maps.Losses;
using Google.Protobuf;

namespace Cairn.S3.Tests.Gateway;

/// <summary>A loss that is only recorded with the monitors. Disposing it acknowledges it.</summary>
internal sealed class RecordedLoss(InProcessCluster cluster, uint epoch) : IAsyncDisposable
{
    public uint Epoch => epoch;

    public static async Task<RecordedLoss> CreateAsync(
        InProcessCluster cluster,
        CairnClient client,
        string pg,
        LostObject lost,
        bool isDeleted = true
    )
    {
        LossRecordUnfound record = new()
        {
            Pg = pg,
            Delete = isDeleted,
            Count = 1,
            Objects = { lost.ToWire() },
        };
        byte[] reply = await client.SendCommandAsync(new Command { LossRecordUnfound = record }.ToByteArray());
        CommandResult result = CommandResult.Parser.ParseFrom(reply);
        Assert.Equal(CommandStatus.Ok, result.Status);
        return new RecordedLoss(cluster, result.Epoch);
    }

    public async ValueTask DisposeAsync() => await cluster.CairnAsync("loss", "ack", $"{epoch}");
}
