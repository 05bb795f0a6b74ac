using Cairn.Linux;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.Accounts;

/// <summary>
/// Charges the cost of a log entry to the senders of its changes. Each pays for its own change, and they share the cost
/// of the flush. Only those that have modified the map share the cost of the epoch.
/// </summary>
/// <param name="accounts">The account of each change's sender, or null if that sender is exempt.</param>
internal sealed class EntryMeter(IReadOnlyList<ClientAccount?> accounts)
{
    private TimeSpan _cpuTimeAtLastStep;

    /// <summary>Applies an entry without publishing the result, and charges the CPU time and the epoch.</summary>
    public AppliedEntry ApplyAsTrial(MonitorState before, LogEntry entry)
    {
        _cpuTimeAtLastStep = ThreadCpuClock.Read();
        AppliedEntry trial = before.Apply(entry, afterChange: ChargeChange);
        if (trial.State.Epoch > before.Epoch)
        {
            ChargeEpoch(trial);
        }

        return trial;
    }

    /// <summary>Charges the space that the entry takes in the log, and its flush.</summary>
    public void ChargeLog(LogEntry entry)
    {
        for (int i = 0; i < accounts.Count; i++)
        {
            accounts[i]?.ChargeBytes(entry.Changes[i].CalculateSize());
            accounts[i]?.ChargeEntry(share: 1.0 / accounts.Count);
        }
    }

    private void ChargeChange(int index)
    {
        TimeSpan cpuTime = TakeCpuTime();
        accounts[index]?.ChargeCpu(cpuTime);
    }

    private void ChargeEpoch(AppliedEntry trial)
    {
        // The time since the last change was spent on creating the epoch.
        TimeSpan cpuTime = TakeCpuTime();
        trial.State.History.TryGetDelta(trial.State.Epoch, out ReadOnlyMemory<byte> incremental);
        int editors = trial.Effects.Count(static effect => effect == ChangeEffect.Map);

        for (int i = 0; i < trial.Effects.Count; i++)
        {
            ClientAccount? account = accounts[i];
            if (account is not null && trial.Effects[i] == ChangeEffect.Map)
            {
                double share = 1.0 / editors;
                account.ChargeEpoch(share);
                account.ChargeCpu(cpuTime * share);
                account.ChargeBytes(incremental.Length * share);
            }
        }
    }

    /// <summary>Returns the CPU time since the previous step, and begins the next one.</summary>
    private TimeSpan TakeCpuTime()
    {
        TimeSpan previous = _cpuTimeAtLastStep;
        _cpuTimeAtLastStep = ThreadCpuClock.Read();
        return _cpuTimeAtLastStep - previous;
    }
}
