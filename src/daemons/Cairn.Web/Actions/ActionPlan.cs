using Cairn.Admin.Status;
using Cairn.Common;
using Cairn.Web.Api;

namespace Cairn.Web.Actions;

/// <param name="Admin">The connection, which acts for the user.</param>
/// <param name="Token">Limits the time for planning. The action itself has the token of its run.</param>
internal sealed record PlanContext(CairnAdmin Admin, ActionArguments Arguments, CancellationToken Token)
{
    public string this[string key] => Arguments[key];
}

/// <summary>The monitors' answer to whether a change is safe now. They check again when it is made.</summary>
/// <param name="Refusal">Why the change is not safe, or null if it is safe.</param>
internal sealed record Verdict(string? Refusal)
{
    /// <summary>What to do about the refusal, safest first.</summary>
    public IReadOnlyList<HealthRemedy> Remedies { get; init; } = [];
}

internal sealed record ActionPreview(
    string Command,
    IReadOnlyList<string> Effects,
    Verdict? Verdict,
    string? Confirm,
    string? Identity
);

/// <summary>What an action would do, and the code that does it to the same objects that were examined.</summary>
/// <param name="Run">Returns the message for the user.</param>
/// <param name="Effects">Sentences for the user. A destructive action says what will be lost.</param>
internal sealed record ActionPlan(Func<ActionRun, Task<string>> Run, params IReadOnlyList<string> Effects)
{
    public Verdict? Verdict { get; init; }

    /// <summary>The name that the user must type, if the action is destructive.</summary>
    public string? Confirm { get; private init; }

    /// <summary>
    /// The identity of what <see cref="Run"/> changes, which differs if a name has been reused since the preview. The
    /// name can also be reused after planning, so <see cref="Run"/> must pass the same identity to the cluster.
    /// </summary>
    public string? Identity { get; init; }

    /// <summary>Returns this plan as a destructive one, which must have an <see cref="Identity"/>.</summary>
    /// <param name="name">The name that the user must type.</param>
    public ActionPlan WithConfirmation(string name)
    {
        Invariant.Require(Identity is not null, "a destructive action must be bound to the identity of its target");
        return this with { Confirm = name };
    }

    /// <summary>Returns this plan with the identity of the resource that it changes.</summary>
    public ActionPlan BoundTo(ResourceReference target) => this with { Identity = target.Identity };

    /// <summary>Creates a plan for a command whose reply is the message for the user.</summary>
    public static ActionPlan For(
        Func<CancellationToken, Task<CommandOutcome>> change,
        params IReadOnlyList<string> effects
    )
    {
        return new ActionPlan(RunChangeAsync, effects);

        async Task<string> RunChangeAsync(ActionRun run)
        {
            CommandOutcome outcome = await change(run.Token);
            string message = string.IsNullOrEmpty(outcome.Message) ? "done" : outcome.Message;
            IEnumerable<string> changedGrants = outcome.CapabilityChanges.SelectMany(static c => c.FormatLines());
            return string.Join('\n', changedGrants.Prepend(message));
        }
    }

    /// <summary>Creates a plan for a change that reports a fixed message when it has succeeded.</summary>
    public static ActionPlan WithResult(
        Func<CancellationToken, Task> change,
        string message,
        params IReadOnlyList<string> effects
    )
    {
        return new ActionPlan(RunChangeAsync, effects);

        async Task<string> RunChangeAsync(ActionRun run)
        {
            await change(run.Token);
            return message;
        }
    }

    /// <summary>Lets a planning method that does not query the cluster return its plan directly.</summary>
    public static implicit operator Task<ActionPlan>(ActionPlan plan) => Task.FromResult(plan);

    /// <summary>
    /// Throws unless the user has typed the name to confirm, and the name still refers to what was previewed.
    /// </summary>
    public void RequireConsent(ActionRequest request)
    {
        if (Confirm is not null && request.Confirm != Confirm)
        {
            throw new AdminException(
                ErrorCode.ConfirmationRequired,
                $"this cannot be undone; confirm it with the name '{Confirm}'"
            );
        }

        if (request.Identity is not null && request.Identity != Identity)
        {
            throw new AdminException(
                ErrorCode.ConcurrentChange,
                "the name now refers to something else, so nothing was changed"
            );
        }
    }

    /// <param name="needsAudit">
    /// Whether to log the command. That comes first, so that no change is missing from the log.
    /// </param>
    public async Task<string> RunAsync(CairnAdmin admin, string command, bool needsAudit, ActionRun run)
    {
        if (needsAudit)
        {
            await admin.Cluster.AuditAsync(command, run.Token);
        }

        try
        {
            return await Run(run);
        }
        catch (Exception e) when (needsAudit && !run.Token.IsCancellationRequested)
        {
            string failure = $"{command} # failed: {ApiHandler.Explain(e).Code}";
            await admin.Cluster.AuditAsync(failure, run.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            throw;
        }
    }
}
