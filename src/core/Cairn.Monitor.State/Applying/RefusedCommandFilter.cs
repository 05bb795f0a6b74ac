using Cairn.Maps.Commands;
using Cairn.Monitor.State.Wire;
using Google.Protobuf;

namespace Cairn.Monitor.State.Applying;

/// <summary>
/// Keeps refused commands out of the Raft log. The leader tries each entry before it proposes it, and replaces every
/// command that was refused with a record of the refusal, whose size is bounded.
/// </summary>
/// <remarks>
/// The refusal itself must be committed. It promises the client that nothing has changed, so a delayed copy of the command
/// must get the same result, even from another leader. The commit also proves that the leader had not been deposed.
/// </remarks>
public static class RefusedCommandFilter
{
    private const int IdBytes = 16;

    /// <summary>
    /// Replaces each command that was refused and has changed nothing. The entry then still produces the state of the
    /// trial, so the leader need not apply it again.
    /// </summary>
    /// <param name="entry">The entry, which is modified in place.</param>
    /// <param name="trial">The outcome of applying the unmodified entry.</param>
    /// <returns>Whether any command was replaced.</returns>
    public static bool ReplaceRefusedCommands(LogEntry entry, AppliedEntry trial)
    {
        bool hasReplaced = false;
        for (int i = 0; i < trial.Effects.Count; i++)
        {
            ChangeResult result = trial.Results[i];
            bool isRefusedCommand = entry.Changes[i].Command is not null && result.Status != CommandStatus.Ok;
            if (isRefusedCommand && trial.Effects[i] == ChangeEffect.None)
            {
                entry.Changes[i] = CreateRefusal(entry.Changes[i], result);
                hasReplaced = true;
            }
        }

        return hasReplaced;
    }

    private static Change CreateRefusal(Change change, ChangeResult result)
    {
        Change refusal = new()
        {
            Refused = new RememberedCommand
            {
                Id = KeepIfValid(change.Command.Id),
                Session = CopyKnownFields(change.Command.Session),
                Result = result.ToStored(),
            },
            Sender = new Sender { Entity = change.Sender?.Entity ?? "" },
        };

        // A command whose safety check is outdated is checked and proposed again, so its session must not record this.
        if (change.HasCheckedRevision)
        {
            refusal.CheckedRevision = change.CheckedRevision;
        }

        return refusal;
    }

    /// <summary>The client's message may have unknown fields of any size.</summary>
    private static CommandSession? CopyKnownFields(CommandSession? session)
    {
        if (session is null)
        {
            return null;
        }

        CommandSession copy = new() { Id = KeepIfValid(session.Id), Sequence = session.Sequence };
        if (session.Stamp is not null)
        {
            copy.Stamp = new SessionStamp { Generation = session.Stamp.Generation, Count = session.Stamp.Count };
        }

        return copy;
    }

    /// <summary>An empty ID is refused like any other of the wrong length.</summary>
    private static ByteString KeepIfValid(ByteString id) => id.Length == IdBytes ? id : ByteString.Empty;
}
