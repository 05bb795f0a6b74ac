using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Remedies;
using Cairn.Monitor.State.Volumes;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Operations;

/// <summary>
/// What the leader knows of operations beyond the Raft log: their progress, why they wait, and whether their runners
/// are alive. The state is volatile, the caller supplies the time, and calls must not be concurrent.
/// </summary>
public sealed class OperationTracker
{
    /// <summary>
    /// This exceeds <see cref="VolumeService.JobTimeoutMs"/>, so a command that is repeated after a kill comes before
    /// the successor.
    /// </summary>
    public const long RunnerTimeoutMs = 10_000;

    /// <summary>An operation that has made no progress for this long probably needs an administrator.</summary>
    public const long StallMs = 600_000;

    /// <summary>The same, if its runner says that it cannot advance.</summary>
    public const long BlockedMs = 60_000;

    public const long ExpendableIdleMs = 3_600_000;

    /// <summary>If this monitor was suspended or was not the leader for this long, its observations are void.</summary>
    private const long MaxTickGapMs = 3_000;

    /// <summary>
    /// After this long without progress, a backup target is named as the likely cause. A runner cannot distinguish a
    /// hung target from a slow link, so this does not count as blocked.
    /// </summary>
    private const long SlowTargetMs = 30_000;

    private const int PageBytes = 256 << 10;

    private readonly SortedDictionary<ulong, Observation> _observations = [];
    private long _lastTickMs = long.MinValue / 2;

    /// <summary>Whether the leader answers the command by itself, after it has confirmed that it is the leader.</summary>
    public static bool IsQuery(OperationCommand command) => command.List is not null || command.Heartbeat is not null;

    /// <summary>Returns the change by which the leader records what it has observed of the current attempt.</summary>
    public static Change CreateStep(OperationRecord operation, OperationPhase phase, string reason)
    {
        OperationStep step = new()
        {
            Id = operation.Id,
            Attempt = operation.Attempt,
            Phase = phase,
            Reason = reason,
        };
        return new Change { OperationStep = step };
    }

    /// <summary>Answers a command for which <see cref="IsQuery"/> is true.</summary>
    public CommandResult Answer(MonitorState state, string entity, OperationCommand command, long nowMs)
    {
        ChangeResult result;
        try
        {
            OperationReply reply = command.List is null
                ? AnswerHeartbeat(state.Operations, entity, command, nowMs)
                : List(state, entity, command.List, nowMs);
            result = ChangeResult.Ok() with { OperationReply = reply };
        }
        catch (VolumeRefusedException refused)
        {
            result = refused.Result;
        }

        return (result with { Epoch = state.Epoch.Value }).ToWire();
    }

    /// <summary>Records the report of an operation's runner, which may be the leader itself.</summary>
    public void Record(OperationRecord operation, OperationReport report, long nowMs)
    {
        Observation seen = Observe(operation, nowMs);
        double progress = double.IsNaN(report.Progress) ? 0 : Math.Clamp(report.Progress, 0, 1);
        if (report.Steps != seen.Steps || progress != seen.Progress)
        {
            seen.AdvancedMs = nowMs;
        }

        if (report.WaitReason.Length == 0)
        {
            seen.UnblockedMs = nowMs;
        }

        seen.ReportedMs = nowMs;
        seen.HasReturned = operation.Phase != OperationPhase.Running;
        seen.Progress = progress;
        seen.Bytes = report.Bytes;
        seen.Steps = report.Steps;
        seen.WaitReason = OperationEditor.CleanMessage(report.WaitReason);
    }

    /// <summary>Returns the changes that are due. The leader calls this at least once per second.</summary>
    public List<Change> Evaluate(MonitorState state, long nowMs)
    {
        bool hasGap = nowMs - _lastTickMs > MaxTickGapMs;
        _lastTickMs = nowMs;
        ulong[] obsolete = [.. _observations.Keys.Where(id => hasGap || state.Operations.Find(id)?.HasEnded != false)];
        foreach (ulong id in obsolete)
        {
            _observations.Remove(id);
        }

        List<Change> changes = [];
        foreach (OperationRecord operation in state.Operations.Active.Where(static o => !o.IsRunByLeader))
        {
            Observation seen = Observe(operation, nowMs);
            Change? change = FindChange(state, operation, seen, nowMs);
            if (change is not null)
            {
                changes.Add(change);
            }
        }

        return changes;
    }

    /// <summary>Returns the operations that have stalled, each with what blocks it.</summary>
    public List<(ulong Id, string Blocker)> GetStalled(MonitorState state, long nowMs)
    {
        IEnumerable<OperationStatus> active = state.Operations.Active.Select(o => GetStatus(state, o, nowMs));
        return [.. active.Where(static s => s.Stalled).Select(static s => (s.Record.Id, s.Message))];
    }

    private static Change? FindChange(MonitorState state, OperationRecord operation, Observation seen, long nowMs)
    {
        if (!operation.IsHalted && WorkerPolicy.IsOwnerRevoked(state.Map!, operation))
        {
            string reason = $"{operation.Owner} has been removed, or its keys have been revoked";
            return CreateStep(operation, OperationPhase.Failed, reason);
        }

        if (IsStalled(state, operation, seen, nowMs) && WorkerPolicy.MustYield(state, operation))
        {
            return CreateStep(operation, OperationPhase.Queued, reason: "");
        }

        long silentMs = nowMs - (seen.ReportedMs ?? seen.SinceMs);
        if (operation.Phase == OperationPhase.Running)
        {
            string reason = $"{operation.Runner.Name} on {operation.Runner.Host} has stopped responding";
            return silentMs > RunnerTimeoutMs ? CreateStep(operation, OperationPhase.Interrupted, reason) : null;
        }

        bool hasRunnerReturned = seen.HasReturned && silentMs <= RunnerTimeoutMs;
        if (hasRunnerReturned)
        {
            return CreateStep(operation, OperationPhase.Running, reason: "");
        }

        bool hasExpired = operation.Request.Expendable && silentMs > ExpendableIdleMs;
        return hasExpired ? CreateStep(operation, OperationPhase.Canceled, "nothing has run it for an hour") : null;
    }

    private static bool IsStalled(MonitorState state, OperationRecord operation, Observation seen, long nowMs)
    {
        // A CA rotation waits for the administrator between its steps, and a halted operation is reported as such.
        if (operation.Kind == OperationKind.RotateCa || operation.IsHalted)
        {
            return false;
        }

        // The leader also gives a reason while data is moving as it should.
        bool isBlocked = !operation.IsRunByLeader && seen.WaitReason.Length > 0 && nowMs - seen.UnblockedMs > BlockedMs;
        bool isIdle = nowMs - seen.AdvancedMs > StallMs && !WorkerPolicy.WaitsForItsTurn(state, operation);
        return isBlocked || isIdle;
    }

    private static string GetMessage(MonitorState state, OperationRecord operation, Observation seen, long nowMs) =>
        operation.Phase switch
        {
            OperationPhase.Queued when HasYielded(operation) && seen.WaitReason.Length > 0 => seen.WaitReason,
            OperationPhase.Queued => DescribeQueue(state, operation),
            OperationPhase.Interrupted => $"its process has stopped; {OperationAdvice.GetRemedy(operation)}",
            OperationPhase.Failed => $"{operation.Outcome}; {OperationAdvice.GetRemedy(operation)}",
            _ => DescribeWait(operation, seen, nowMs),
        };

    private static string DescribeWait(OperationRecord operation, Observation seen, long nowMs)
    {
        string target = operation.Request?.BackupTarget ?? "";
        bool isUnexplained = seen.WaitReason.Length == 0 && nowMs - seen.AdvancedMs > SlowTargetMs;
        if (isUnexplained && target.Length > 0)
        {
            return $"it is not advancing; target '{target}' may be slow or unreachable from {operation.Runner.Host}";
        }

        return seen.WaitReason;
    }

    private static string DescribeQueue(MonitorState state, OperationRecord operation)
    {
        if (operation.Request.Successor == OperationSuccessor.Service)
        {
            string service = operation.Kind == OperationKind.S3Maintenance ? "S3 gateway" : "backup service";
            return $"no {service} has taken it over yet; see 'cairn service ls'";
        }

        if (WorkerPolicy.WaitsForWriter(state, operation))
        {
            return operation.Kind == OperationKind.Flatten
                ? "the volume's writer has not taken it over yet"
                : "the discarded data cannot be freed until the volume's writer has closed it";
        }

        return "no worker has taken it over yet; the cluster runs only a few operations at a time";
    }

    private OperationReply AnswerHeartbeat(OperationTable table, string entity, OperationCommand command, long nowMs)
    {
        OperationReply reply = new();
        foreach (OperationReport report in command.Heartbeat.Reports.Where(static r => r.Attempt is not null))
        {
            OperationRecord? operation = table.Find(report.Attempt.Id);
            if (OperationAccess.IsRunner(operation, report.Attempt, entity, command.Process?.Id ?? 0))
            {
                Record(operation!, report, nowMs);
            }
            else if (!MayHaveEndedIt(report.Attempt, operation))
            {
                reply.Dismissed.Add(report.Attempt);
            }
        }

        return reply;
    }

    /// <summary>A runner whose heartbeat has overtaken the reply to its last command must still get that reply.</summary>
    private static bool MayHaveEndedIt(OperationAttempt attempt, OperationRecord? operation)
    {
        if (operation is null || !operation.HasEnded)
        {
            return false;
        }

        // The end increases the attempt number once more. An undo that is finished does not count as completed.
        bool wasLastAttempt = operation.Attempt == attempt.Number + 1;
        bool isWorkFinished = operation.Phase == OperationPhase.Completed || operation.Undoing;
        return wasLastAttempt && isWorkFinished;
    }

    private OperationReply List(MonitorState state, string entity, OperationQuery query, long nowMs)
    {
        CatalogView caller = new(state.Map!, state.Volumes, entity);
        OperationReply reply = new();
        if (query.HasId)
        {
            OperationRecord operation = OperationAccess.Find(caller, state.Operations, query.Id);
            reply.Operations.Add(GetStatus(state, OperationAccess.Redact(caller, operation), nowMs));
            return reply;
        }

        int bytes = 0;
        IEnumerable<OperationRecord> all = query.Unfinished ? state.Operations.Active : state.Operations.Records.Values;
        foreach (OperationRecord operation in all.Where(o => o.Id > query.AfterId && OperationAccess.CanSee(caller, o)))
        {
            if (bytes >= PageBytes)
            {
                reply.HasMore = true;
                break;
            }

            OperationStatus status = GetStatus(state, OperationAccess.Redact(caller, operation), nowMs);
            reply.Operations.Add(status);
            bytes += status.CalculateSize();
        }

        return reply;
    }

    private OperationStatus GetStatus(MonitorState state, OperationRecord operation, long nowMs)
    {
        if (operation.HasEnded)
        {
            double progress = operation.Phase == OperationPhase.Completed ? 1 : 0;
            return new OperationStatus
            {
                Record = operation,
                Progress = progress,
                Message = operation.Outcome,
            };
        }

        Observation seen = Observe(operation, nowMs);
        return new OperationStatus
        {
            Record = operation,
            Progress = seen.Progress,
            Bytes = seen.Bytes,
            Message = GetMessage(state, operation, seen, nowMs),
            Stalled = IsStalled(state, operation, seen, nowMs),
            Remedies = { operation.IsHalted ? OperationRemedies.ForHalted(operation) : [] },
        };
    }

    /// <summary>Returns the observations of an operation's current attempt, which begin now if it is new.</summary>
    private Observation Observe(OperationRecord operation, long nowMs)
    {
        Observation? earlier = _observations.GetValueOrDefault(operation.Id);
        if (earlier is not null && earlier.Attempt >= operation.Attempt)
        {
            return earlier;
        }

        Observation seen = new(operation.Attempt, nowMs) { Progress = earlier?.Progress ?? 0 };

        // An operation that has yielded its worker counts as blocked until it gets the next one.
        if (earlier is not null && HasYielded(operation))
        {
            seen.WaitReason = earlier.WaitReason;
            seen.UnblockedMs = earlier.UnblockedMs;
        }

        _observations[operation.Id] = seen;
        return seen;
    }

    private static bool HasYielded(OperationRecord operation) =>
        operation.Phase == OperationPhase.Queued && operation.YieldedMs > 0;

    private sealed class Observation(uint attempt, long sinceMs)
    {
        public uint Attempt { get; } = attempt;

        public long SinceMs { get; } = sinceMs;

        /// <summary>The time of the attempt's last report, or null if there has been none.</summary>
        public long? ReportedMs { get; set; }

        /// <summary>Whether that report came after the runner was given up, unlike a dead worker's last one.</summary>
        public bool HasReturned { get; set; }

        public long AdvancedMs { get; set; } = sinceMs;

        /// <summary>The time of the last report without a wait reason.</summary>
        public long UnblockedMs { get; set; } = sinceMs;

        public double Progress { get; set; }

        public ulong Bytes { get; set; }

        public ulong Steps { get; set; }

        public string WaitReason { get; set; } = "";
    }
}
