using System.ComponentModel;
using System.Diagnostics;
using Cairn.Admin.Dev;
using Cairn.Client;
using Cairn.Linux;
using Cairn.Messaging;

namespace Cairn.Admin.Files;

/// <summary>Runs a program only for as long as a lock is held.</summary>
public static class LockedCommandRunner
{
    /// <summary>The command line exits five seconds after an interrupt.</summary>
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
        using CancellationTokenSource stop = CancellationTokenSource.CreateLinkedTokenSource(
            held.Lost,
            cancellationToken
        );
        TaskCompletionSource finished = new();
        using Process? process =
            command.Count == 0
                ? null
                : await StartAsync(command, held.FencingToken, finished.Task).ConfigureAwait(false);
        _ = process
            ?.WaitForExitAsync(CancellationToken.None)
            .ContinueWith(_ => finished.SetResult(), TaskScheduler.Default);
        await (
            process?.WaitForExitAsync(stop.Token) ?? new TaskCompletionSource().Task.WaitAsync(stop.Token)
        ).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (!stop.IsCancellationRequested)
        {
            return process!.ExitCode;
        }

        if (
            process is { HasExited: false }
            && !held.Lost.IsCancellationRequested
            && Libc.kill(process.Id, Signal.Terminate) == 0
        )
        {
            using TimeoutSource grace = new(StopTimeout, TimeProvider.System, held.Lost);
            await process.WaitForExitAsync(grace.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }

        process?.Kill(entireProcessTree: true);
        await (process?.WaitForExitAsync(CancellationToken.None) ?? Task.CompletedTask).ConfigureAwait(false);
        return !cancellationToken.IsCancellationRequested
                ? throw new LockLostException(
                    $"the lock has expired or was broken{(process is null ? "" : $", so {command[0]} was killed")}"
                )
            : process is null ? 0
            : throw new OperationCanceledException(cancellationToken);
    }

    /// <summary>
    /// The kernel kills the program when the thread that has started it ends, and so when this process dies.
    /// </summary>
    private static Task<Process> StartAsync(IReadOnlyList<string> command, ObjectVersion token, Task finished)
    {
        TaskCompletionSource<Process> started = new(TaskCreationOptions.RunContinuationsAsynchronously);
        new Thread(() =>
        {
            try
            {
                started.SetResult(
                    Process.Start(
                        new ProcessStartInfo("setpriv", ["--pdeathsig", "KILL", "--", .. command])
                        {
                            Environment = { ["CAIRN_FENCING_TOKEN"] = token.ToString() },
                        }
                    )!
                );
                finished.WaitForResult();
            }
            catch (Win32Exception e)
            {
                started.SetException(
                    new AdminException(
                        ErrorCode.ProgramFailed,
                        $"cannot run setpriv, which is in util-linux: {e.Message}"
                    )
                );
            }
        })
        {
            IsBackground = true,
        }.Start();
        return started.Task;
    }
}
