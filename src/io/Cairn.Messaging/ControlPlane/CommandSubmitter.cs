using Cairn.Maps.Commands;
using Google.Protobuf;
using Grpc.Core;

namespace Cairn.Messaging.ControlPlane;

/// <summary>
/// Submits commands as <see cref="ClientSessions"/> directs, for any number of concurrent callers. Both
/// <see cref="MonitorSession"/> and the simulator use it.
/// </summary>
/// <param name="createId">Returns 16 random bytes.</param>
internal sealed class CommandSubmitter(TimeProvider time, Func<ByteString> createId)
{
    private readonly Lock _lock = new();
    private readonly ClientSessions _sessions = new();

    /// <param name="send">Sends a command to the monitors, as often as needed, and returns the first reply.</param>
    /// <returns>The result, which may be a refusal.</returns>
    /// <exception cref="MonitorException">The outcome of the command is unknown.</exception>
    public async Task<CommandResult> SubmitAsync(Command command, Func<Command, Task<CommandResult>> send)
    {
        Command sent;
        lock (_lock)
        {
            sent = _sessions.Begin(command, createId(), time.GetMonotonicMs());
        }

        CommandResult result;
        try
        {
            result = await SendWithStampAsync(sent, send).NoContext();
        }
        finally
        {
            lock (_lock)
            {
                _sessions.End(sent);
            }
        }

        // Callers rely on a refusal having changed nothing, so this status must not reach them as one.
        if (result.Status == CommandStatus.OutcomeUnknown)
        {
            throw new MonitorException(StatusCode.Aborted, result.Message) { Code = ErrorCode.OutcomeUnknown };
        }

        return result;
    }

    /// <summary>
    /// Sends a command at most twice. The monitors execute only a command with a stamp, which is a token from one of
    /// their replies. If this one has none, their refusal supplies it, and the command is sent again with it.
    /// </summary>
    private async Task<CommandResult> SendWithStampAsync(Command command, Func<Command, Task<CommandResult>> send)
    {
        while (true)
        {
            long sentAtMs = time.GetMonotonicMs();
            CommandResult reply = await send(command).NoContext();

            // OnReply asks for a retry only if the command had no stamp, so the second pass always returns.
            Command? retryWithStamp;
            lock (_lock)
            {
                retryWithStamp = _sessions.OnReply(command, sentAtMs, reply);
            }

            if (retryWithStamp is null)
            {
                return reply;
            }

            command = retryWithStamp;
        }
    }
}
