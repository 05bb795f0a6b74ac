using System.Security.Cryptography;
using Cairn.Client;
using Cairn.Maps.Commands;
using Cairn.Messaging.Operations;
using Google.Protobuf;

namespace Cairn.Control;

/// <summary>Reaches the operation table for a service or a command that opens no volume for its operations.</summary>
public sealed class MonitorOperationChannel : OperationChannel
{
    private readonly Func<Command, CancellationToken, Task<CommandResult>> _submit;

    /// <param name="submit">Sends a command, and returns its result even if that is a refusal.</param>
    public MonitorOperationChannel(Func<Command, CancellationToken, Task<CommandResult>> submit, TimeProvider time)
        : base(time)
    {
        _submit = submit;
        ulong id = BitConverter.ToUInt64(RandomNumberGenerator.GetBytes(sizeof(ulong)));
        Process = new OperationProcess
        {
            Id = id,
            Host = Environment.MachineName,
            Name = ProcessName,
        };
    }

    /// <inheritdoc/>
    protected override OperationProcess Process { get; }

    /// <summary>Creates a channel that uses a client's connection, which follows changes of monitors and keys.</summary>
    public static MonitorOperationChannel For(CairnClient client)
    {
        return new MonitorOperationChannel(SendThroughClientAsync, client.Time);

        async Task<CommandResult> SendThroughClientAsync(Command command, CancellationToken token)
        {
            byte[] result = await client.SendCommandAsync(command.ToByteArray(), token);
            return CommandResult.Parser.ParseFrom(result);
        }
    }

    /// <inheritdoc/>
    protected override IOException CreateError(ErrorCode code, string message) => new AdminException(code, message);

    /// <inheritdoc/>
    protected override ErrorCode GetErrorCode(Exception error) => AdminException.From(error).Reason;

    /// <inheritdoc/>
    protected override Task<CommandResult> SubmitAsync(Command command, CancellationToken token) =>
        _submit(command, token);
}
