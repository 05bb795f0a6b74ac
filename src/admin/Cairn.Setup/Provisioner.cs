using Cairn.Maps;

namespace Cairn.Setup;

/// <summary>Brings a host to a goal. If it is killed, another run with the same goal finishes the work.</summary>
public sealed class Provisioner : IDisposable
{
    private readonly IProvisionedHost _host;
    private readonly Action<string> _warn;
    private IDisposable? _lock;

    private Provisioner(IProvisionedHost host, Action<string> warn)
    {
        _host = host;
        _warn = warn;
    }

    /// <param name="warn">Receives the errors after which the work continues.</param>
    /// <exception cref="AdminException">The goal was refused, or one of its steps failed.</exception>
    public static async Task RunAsync(
        IProvisionedHost host,
        Goal goal,
        Action<string> warn,
        CancellationToken cancellationToken
    )
    {
        using Provisioner provisioner = new(host, warn);
        await provisioner.PursueAsync(goal, cancellationToken);
    }

    public void Dispose() => Unlock();

    private async Task PursueAsync(Goal goal, CancellationToken cancellationToken)
    {
        // A goal may follow itself for as long as it waits, so the remaining ones are kept on a stack.
        Stack<Goal> remaining = new([goal]);
        while (remaining.TryPop(out Goal? current))
        {
            if (current is IndependentGoals independent)
            {
                await PursueEachAsync(independent, cancellationToken);
                continue;
            }

            ProvisioningPlan plan = await PlanAsync(current, cancellationToken);
            await ApplyAsync(plan, cancellationToken);
            foreach (Goal next in plan.Next.Reverse())
            {
                remaining.Push(next);
            }
        }
    }

    /// <summary>Pursues all goals, and then fails with the last error. Earlier errors are printed.</summary>
    private async Task PursueEachAsync(IndependentGoals independent, CancellationToken cancellationToken)
    {
        List<AdminException> errors = [];
        foreach (Goal goal in independent.Goals)
        {
            try
            {
                await PursueAsync(goal, cancellationToken);
            }
            catch (Exception e) when (IsFailure(e, cancellationToken))
            {
                errors.Add(AdminException.From(e));
            }
        }

        if (errors.Count == 0)
        {
            return;
        }

        foreach (AdminException error in errors.SkipLast(1))
        {
            _warn(error.Message);
        }

        throw errors[^1];
    }

    private async Task<ProvisioningPlan> PlanAsync(Goal goal, CancellationToken cancellationToken)
    {
        _lock ??= await _host.LockAsync(cancellationToken);
        HostState state = await _host.ObserveAsync(goal, cancellationToken);
        ProvisioningPlan plan = ProvisioningPlanner.Plan(goal, state);
        if (!plan.IsWaitingForMap)
        {
            return plan;
        }

        OsdMap? map = await _host.TryGetMapAsync(cancellationToken);
        if (map is null)
        {
            return ProvisioningPlan.Do(new Step.Pause(KeepsLock: goal.HasLiveIntent)).Then(goal);
        }

        state = state with { Map = map };
        plan = ProvisioningPlanner.Plan(goal, state);
        if (!plan.IsWaitingForPgs)
        {
            return plan;
        }

        state = state with { Pgs = await _host.GetPgsAsync(cancellationToken) };
        return ProvisioningPlanner.Plan(goal, state);
    }

    private async Task ApplyAsync(ProvisioningPlan plan, CancellationToken cancellationToken)
    {
        if (plan.Refusal is not null)
        {
            throw new AdminException(plan.Refusal.Code, plan.Refusal.Message);
        }

        try
        {
            foreach (Step step in plan.Steps)
            {
                // Such a wait is the last step of its plan. The next goal locks the host and observes it again.
                if (step is Step.Pause { KeepsLock: false } or Step.DrainAndDestroyOsd)
                {
                    Unlock();
                }

                await _host.ApplyAsync(step, cancellationToken);
            }
        }
        catch (Exception e) when (plan.Cleanup is not null && IsFailure(e, cancellationToken))
        {
            await CleanUpAsync(plan.Cleanup, cancellationToken);
            throw;
        }
    }

    private async Task CleanUpAsync(Goal cleanup, CancellationToken cancellationToken)
    {
        try
        {
            await PursueAsync(cleanup, cancellationToken);
        }
        catch (Exception e) when (IsFailure(e, cancellationToken))
        {
            _warn($"cannot undo the failed attempt, which the next one will do: {AdminException.From(e).Message}");
        }
    }

    private static bool IsFailure(Exception exception, CancellationToken cancellationToken) =>
        exception is IHasErrorCode or IOException or UnauthorizedAccessException
        && !cancellationToken.IsCancellationRequested;

    private void Unlock()
    {
        _lock?.Dispose();
        _lock = null;
    }
}
