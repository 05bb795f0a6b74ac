using Google.Protobuf;

namespace Cairn.Maps.Commands;

/// <summary>
/// A client's side of the protocol by which the monitors execute each command at most once. It gives each command a
/// session, a sequence number and a stamp. See <c>CommandSession</c> in commands.proto.
/// </summary>
/// <remarks>
/// A session has one command in flight, so there are as many sessions as there have been concurrent commands. A command
/// gets a stamp only once, and the monitors never execute a copy without one. It is therefore safe to send any copy any
/// number of times. The sessions of a process that dies expire on the monitors. This class is not thread-safe.
/// </remarks>
public sealed class ClientSessions
{
    /// <summary>
    /// How long a stamp is used for new commands. An older one would be safe too, but would make it more likely that
    /// the monitors cannot determine a command's outcome.
    /// </summary>
    public const long StampLifetimeMs = 1000;

    /// <summary>The sequence number in a session that exists for one command only.</summary>
    private const ulong OnlyCommand = 0;

    /// <summary>The latest command of each session that has none in flight.</summary>
    private readonly Stack<CommandSession> _idle = [];

    private SessionStamp? _stamp;

    /// <summary>When the request was sent whose reply had <see cref="_stamp"/>.</summary>
    private long _stampRequestedAtMs = long.MinValue;

    /// <summary>
    /// Returns the copy of a command to send. The caller must pass it to <see cref="End"/> when it stops waiting.
    /// </summary>
    /// <param name="command">
    /// The command. If it has an ID, that is also its session's ID, so that another submission with this ID gets the
    /// same result for as long as the monitors have it.
    /// </param>
    /// <param name="randomId">16 random bytes.</param>
    /// <param name="nowMs">The time on a monotonic clock.</param>
    public Command Begin(Command command, ByteString randomId, long nowMs)
    {
        Command sent = command.Clone();
        if (command.Id.IsEmpty)
        {
            sent.Id = randomId;
            sent.Session = TakeSession(randomId);
        }
        else
        {
            sent.Session = new CommandSession { Id = command.Id, Sequence = OnlyCommand };
        }

        bool isStampRecent = nowMs < _stampRequestedAtMs + StampLifetimeMs;
        sent.Session.Stamp = isStampRecent ? _stamp : null;
        return sent;
    }

    /// <summary>
    /// Keeps the stamp of a reply for later commands, and adds it to a command that was refused for having none. A
    /// stamp is a point in the monitors' history before which the command cannot have been executed.
    /// </summary>
    /// <param name="sentAtMs">When the first copy of <paramref name="sent"/> was sent.</param>
    /// <returns>The command to send instead, or null if the reply is its result.</returns>
    public Command? OnReply(Command sent, long sentAtMs, CommandResult reply)
    {
        if (reply.Stamp is null)
        {
            return null;
        }

        KeepStampIfNewest(reply.Stamp, requestedAtMs: sentAtMs);

        // A command that has had a stamp may have been executed, and a newer stamp would make it appear new.
        bool needsStamp = reply.Status == CommandStatus.StampRequired && sent.Session.Stamp is null;
        if (!needsStamp)
        {
            return null;
        }

        Command stamped = sent.Clone();
        stamped.Session.Stamp = reply.Stamp;
        return stamped;
    }

    /// <summary>Frees the session of a command that has a result, or that the caller has abandoned.</summary>
    public void End(Command sent)
    {
        if (sent.Session.Sequence != OnlyCommand)
        {
            _idle.Push(sent.Session);
        }
    }

    private void KeepStampIfNewest(SessionStamp stamp, long requestedAtMs)
    {
        if (requestedAtMs >= _stampRequestedAtMs)
        {
            _stamp = stamp;
            _stampRequestedAtMs = requestedAtMs;
        }
    }

    private CommandSession TakeSession(ByteString newId)
    {
        if (_idle.TryPop(out CommandSession? previous))
        {
            return new CommandSession { Id = previous.Id, Sequence = previous.Sequence + 1 };
        }

        return new CommandSession { Id = newId, Sequence = 1 };
    }
}
