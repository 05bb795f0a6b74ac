using Cairn.Web.Api;

namespace Cairn.Web.Actions;

/// <param name="Admin">The connection, which acts for the user.</param>
/// <param name="Token">Limits the planning, but not the action.</param>
internal sealed record PlanContext(CairnAdmin Admin, ActionArguments Arguments, CancellationToken Token)
{
    public string this[string key] => Arguments[key];
}

/// <summary>The monitors' answer to whether a change is safe now. They check again when it is made.</summary>
/// <param name="Refusal">Null if it is.</param>
internal sealed record Verdict(string? Refusal);

internal sealed record ActionPreview(
    string Command,
    IReadOnlyList<string> Effects,
    Verdict? Verdict,
    string? Confirm,
    string? Identity
);

/// <summary>What an action would do, and the code that does it to the very things that were looked at.</summary>
/// <param name="Run">Returns the message for the user.</param>
/// <param name="Effects">Sentences for the user. A destructive action says what will be lost.</param>
internal sealed record ActionPlan(Func<JobContext, Task<string>> Run, params IReadOnlyList<string> Effects)
{
    public Verdict? Verdict { get; init; }

    /// <summary>The name that the user must type, if the action is destructive.</summary>
    public string? Confirm { get; init; }

    /// <summary>The ID behind that name. It differs if the name has been reused since the preview.</summary>
    public string? Identity { get; init; }

    public static ActionPlan For(
        Func<CancellationToken, Task<CommandOutcome>> change,
        params IReadOnlyList<string> effects
    ) => new(async job => (await change(job.Token)).Message is { Length: > 0 } message ? message : "done", effects);

    /// <param name="message">What to report after the change.</param>
    public static ActionPlan WithResult(
        Func<CancellationToken, Task> change,
        string message,
        params IReadOnlyList<string> effects
    ) =>
        new(
            async job =>
            {
                await change(job.Token);
                return message;
            },
            effects
        );

    public static implicit operator Task<ActionPlan>(ActionPlan plan) => Task.FromResult(plan);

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
    public async Task<string> RunAsync(CairnAdmin admin, string command, bool needsAudit, JobContext job)
    {
        await (needsAudit ? admin.Cluster.AuditAsync(command, job.Token) : Task.CompletedTask);
        try
        {
            return await Run(job);
        }
        catch (Exception e) when (needsAudit && !job.Token.IsCancellationRequested)
        {
            await admin
                .Cluster.AuditAsync($"{command} # failed: {ApiHandler.Explain(e).Code}", job.Token)
                .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            throw;
        }
    }
}
