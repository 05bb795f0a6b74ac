using Cairn.Client;
using Cairn.Maps.Commands;
using Cairn.Messaging.Operations;
using Google.Protobuf;

namespace Cairn.Volumes.Operations;

/// <summary>Reaches the operation table through a client, under the ID with which it opens volumes.</summary>
internal sealed class ClientOperationChannel(CairnClient client) : OperationChannel(client.Time)
{
    private const string Unanswered =
        "the OSDs have not answered some requests for 30 seconds; see 'cairn health detail'";

    /// <remarks>A volume knows only of the requests that the OSDs refuse, and not of unanswered ones.</remarks>
    public override string? WaitReason => client.StalledCount > 0 ? Unanswered : null;

    protected override OperationProcess Process =>
        new()
        {
            Id = client.Id,
            Host = client.HostName,
            Name = ProcessName,
        };

    protected override IOException CreateError(ErrorCode code, string message) => VolumeException.Create(code, message);

    protected override ErrorCode GetErrorCode(Exception error)
    {
        if (error is IHasErrorCode coded)
        {
            return coded.Code;
        }

        ErrorCode general = error is IOException ? ErrorCode.IoError : ErrorCode.Failed;
        return ErrorCodes.FromName((error as CairnException)?.Code) ?? general;
    }

    protected override async Task<CommandResult> SubmitAsync(Command command, CancellationToken token)
    {
        byte[] result = await client.SendCommandAsync(command.ToByteArray(), token).NoContext();
        return CommandResult.Parser.ParseFrom(result);
    }
}
