using System.ComponentModel;
using System.Diagnostics;
using Cairn.Client;
using Cairn.Linux;
using Cairn.Messaging;

namespace Cairn.Admin.Locks;

/// <summary>Runs a program only for as long as a lock is held.</summary>
public static class LockedCommandRunner
{
    private const string LockLostMessage = "the lock has expired or was broken";

    /// <summary>
    /// How long the program has to exit after SIGTERM. The command line exits five seconds after an interrupt.
    /// </summary>
    private static readonly TimeSpan StopTimeout = TimeSpan.FromSeconds(3);

    /// <summary>Runs a program, and kills it with its descendants if the lock is lost.</summary>
    /// <param name="held">The lock, whose fencing token the program gets in <c>$CAIRN_FENCING_TOKEN</c>.</param>
    /// <param name="command">The program and its arguments. Without any, the call waits until it is canceled.</param>
    /// <param name="cancellationToken">Sends SIGTERM to the program, and kills it three seconds later.</param>
    /// <returns>The program's exit status.</returns>
    /// <exception cref="LockLostException">The lock was lost.</exception>
    /// <exception cref="AdminException">The program could not be started.</exception>
    public static async Task<int> RunAsync(
        IObjectLock held,
        IReadOnlyList<string> command,
        CancellationToken cancellationToken = default
    )
    {
        using CancellationTokenSource lostOrCanceled = CancellationTokenSource.CreateLinkedTokenSource(
            held.Lost,
            cancellationToken
        );
        if (command.Count == 0)
        {
            // This returns normally only if the caller cancels, and throws LockLostException if the lock is lost.
            await WaitUntilCanceledAsync(lostOrCanceled.Token, cancellationToken).ConfigureAwait(false);
            return 0;
        }

        using Process process = await StartAsync(command, held.FencingToken).ConfigureAwait(false);

        await process.WaitForExitAsync(lostOrCanceled.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        bool hasFinishedUndisturbed = !lostOrCanceled.IsCancellationRequested;
        if (hasFinishedUndisturbed)
        {
            return process.ExitCode;
        }

        // The program must not continue. It gets time to exit by itself only as long as the lock is still held.
        await StopAsync(process, held.Lost).ConfigureAwait(false);
        if (cancellationToken.IsCancellationRequested)
        {
            throw new OperationCanceledException(cancellationToken);
        }

        throw new LockLostException($"{LockLostMessage}, so {command[0]} was killed");
    }

    /// <summary>Returns when the caller cancels.</summary>
    /// <exception cref="LockLostException">The lock was lost before that.</exception>
    private static async Task WaitUntilCanceledAsync(CancellationToken lostOrCanceled, CancellationToken canceled)
    {
        Task forever = new TaskCompletionSource().Task;
        await forever.WaitAsync(lostOrCanceled).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (!canceled.IsCancellationRequested)
        {
            throw new LockLostException(LockLostMessage);
        }
    }

    /// <summary>Starts the program, and releases the thread that has started it once the program exits.</summary>
    private static async Task<Process> StartAsync(IReadOnlyList<string> command, ObjectVersion fencingToken)
    {
        TaskCompletionSource exited = new();
        Process process = await StartOnOwnThreadAsync(command, fencingToken, exited.Task).ConfigureAwait(false);
        _ = process
            .WaitForExitAsync(CancellationToken.None)
            .ContinueWith(_ => exited.SetResult(), TaskScheduler.Default);
        return process;
    }

    /// <summary>
    /// Kills the program with its descendants. It first gets SIGTERM and time to exit, but only while the lock is held.
    /// </summary>
    private static async Task StopAsync(Process process, CancellationToken lockLost)
    {
        if (!process.HasExited && !lockLost.IsCancellationRequested)
        {
            bool wasSignaled = Libc.kill(process.Id, Signal.Terminate) == 0;
            if (wasSignaled)
            {
                using TimeoutSource grace = new(StopTimeout, TimeProvider.System, lockLost);
                await process.WaitForExitAsync(grace.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            }
        }

        process.Kill(entireProcessTree: true);
        await process.WaitForExitAsync(CancellationToken.None).ConfigureAwait(false);
    }

    /// <summary>
    /// Starts the program so that it dies with this process. The kernel kills the program when the thread that has
    /// started it ends, so a dedicated thread starts it and then waits for <paramref name="exited"/>.
    /// </summary>
    private static Task<Process> StartOnOwnThreadAsync(
        IReadOnlyList<string> command,
        ObjectVersion fencingToken,
        Task exited
    )
    {
        TaskCompletionSource<Process> started = new(TaskCreationOptions.RunContinuationsAsynchronously);
        Thread parent = new(() => StartAndWait(command, fencingToken, started, exited)) { IsBackground = true };
        parent.Start();
        return started.Task;
    }

    /// <summary>Starts the program, and blocks the calling thread until the program has exited.</summary>
    /// <param name="started">Receives the process, or the reason why it could not be started.</param>
    private static void StartAndWait(
        IReadOnlyList<string> command,
        ObjectVersion fencingToken,
        TaskCompletionSource<Process> started,
        Task exited
    )
    {
        try
        {
            // The setpriv utility requests SIGKILL for when the parent thread ends, and then runs the program.
            ProcessStartInfo start = new("setpriv", ["--pdeathsig", "KILL", "--", .. command]);
            start.Environment["CAIRN_FENCING_TOKEN"] = fencingToken.ToString();
            Process process = Process.Start(start)!;
            started.SetResult(process);

            // Ending this thread would kill the program, so it waits for the task that StartAsync completes on exit.
            exited.WaitForResult();
        }
        catch (Win32Exception e)
        {
            string message = $"cannot run setpriv, which is in util-linux: {e.Message}";
            started.SetException(new AdminException(ErrorCode.ProgramFailed, message));
        }
    }
}
