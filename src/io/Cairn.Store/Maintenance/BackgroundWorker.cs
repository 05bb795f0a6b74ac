namespace Cairn.Store.Maintenance;

/// <summary>A thread that repeats a step while there is work. It starts when it is first woken.</summary>
/// <param name="step">Does a bounded amount of work, and returns whether there may be more.</param>
/// <param name="onIdle">Called whenever the work has run out.</param>
internal sealed class BackgroundWorker(string name, Func<bool> step, Action onIdle, Action<Exception> onFailed)
{
    private readonly object _gate = new();
    private readonly TaskCompletionSource _exited = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private volatile bool _isWoken;
    private volatile bool _isBusy;
    private volatile bool _isStopping;
    private bool _isStarted;

    public bool IsIdle => !_isWoken && !_isBusy;

    public void Wake()
    {
        if (_isWoken)
        {
            return;
        }

        lock (_gate)
        {
            _isWoken = true;
            Monitor.Pulse(_gate);
            if (!_isStarted && !_isStopping)
            {
                _isStarted = true;
                new Thread(Run) { IsBackground = true, Name = name }.Start();
            }
        }
    }

    /// <summary>Stops the thread. The task completes when the current step has ended.</summary>
    public Task StopAsync()
    {
        lock (_gate)
        {
            _isStopping = true;
            Monitor.Pulse(_gate);
            return _isStarted ? _exited.Task : Task.CompletedTask;
        }
    }

    /// <summary>
    /// The body of the thread, which runs the steps after each wakeup until it is stopped or one fails.
    /// </summary>
    private void Run()
    {
        try
        {
            while (WaitForWakeup())
            {
                RunSteps();
                _isBusy = false;
                onIdle();
            }
        }
        catch (Exception e)
        {
            onFailed(e);
        }
        finally
        {
            _exited.SetResult();
        }
    }

    /// <summary>Repeats the step until the work runs out or the worker is stopped.</summary>
    private void RunSteps()
    {
        bool hasMore = true;
        while (hasMore && !_isStopping)
        {
            hasMore = step();
        }
    }

    /// <returns>False if the worker has been stopped.</returns>
    private bool WaitForWakeup()
    {
        lock (_gate)
        {
            while (!_isWoken && !_isStopping)
            {
                Monitor.Wait(_gate);
            }

            // IsIdle takes no lock, so the worker is marked as busy before its wakeup is cleared.
            _isBusy = true;
            _isWoken = false;
            return !_isStopping;
        }
    }
}
