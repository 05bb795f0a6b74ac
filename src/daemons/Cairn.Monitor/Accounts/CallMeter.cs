using Cairn.Linux;

namespace Cairn.Monitor.Accounts;

/// <summary>
/// Charges the CPU time of one call to an account, on whichever threads it runs. That includes parsing its request and
/// serializing its reply, so no method needs an estimate of its own cost.
/// </summary>
internal sealed class CallMeter
{
    /// <summary>The runtime reports each time that a thread enters or leaves the context of a call.</summary>
    private static readonly AsyncLocal<CallMeter?> Ambient = new(OnContextSwitch);

    /// <summary>This thread's CPU time at its last switch of context.</summary>
    [ThreadStatic]
    private static TimeSpan CpuTimeAtSwitch;

    private volatile ClientAccount? _account;

    private CallMeter(ClientAccount account) => _account = account;

    /// <summary>The account that pays for the running code, or null if there is none.</summary>
    public static ClientAccount? CurrentAccount => Ambient.Value?._account;

    /// <summary>Meters the rest of the calling asynchronous method, and everything that it starts.</summary>
    public static CallMeter Start(ClientAccount account)
    {
        CallMeter meter = new(account);
        Ambient.Value = meter;
        return meter;
    }

    /// <summary>Ends the charges. Background work that the call has started may still run in its context.</summary>
    public void Stop()
    {
        if (Ambient.Value == this)
        {
            // Leaving the context charges the time that this thread has spent in it.
            Ambient.Value = null;
        }

        _account = null;
    }

    private static void OnContextSwitch(AsyncLocalValueChangedArgs<CallMeter?> change)
    {
        TimeSpan cpuTime = ThreadCpuClock.Read();
        change.PreviousValue?._account?.ChargeCpu(cpuTime - CpuTimeAtSwitch);
        CpuTimeAtSwitch = cpuTime;
    }
}
