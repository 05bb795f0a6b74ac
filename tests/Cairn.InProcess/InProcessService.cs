using System.CommandLine;
using System.Net;
using System.Net.Sockets;

namespace Cairn.InProcess;

/// <summary>A daemon that runs in this process, from its own command line. Disposal stops it as SIGTERM does.</summary>
public sealed class InProcessService : IAsyncDisposable
{
    private readonly CancellationTokenSource _stop = new();
    private readonly StringWriter _error = new();
    private readonly Task<int> _exitCode;

    private InProcessService(ParseResult parsed)
    {
        InvocationConfiguration configuration = new()
        {
            Error = _error,
            EnableDefaultExceptionHandler = false,
            ProcessTerminationTimeout = null,
        };
        _exitCode = Task.Run(() => parsed.InvokeAsync(configuration, _stop.Token));
    }

    public static InProcessService Start(RootCommand command, params string[] arguments) =>
        new(command.Parse(arguments));

    /// <summary>Waits until the daemon accepts connections. Fails if it exits first.</summary>
    public Task WaitUntilListeningAsync(EndPoint address) =>
        Hang.UntilAsync(() => IsListeningAsync(address), $"a listener at {address}");

    /// <summary>Waits until the daemon has exited, and fails unless its exit code is 0.</summary>
    public async Task WaitForExitAsync()
    {
        int exitCode = await _exitCode.WaitAsync(Hang.Limit);
        if (exitCode != 0)
        {
            throw new InvalidOperationException($"the daemon exited with code {exitCode}: {_error}");
        }
    }

    public async ValueTask DisposeAsync()
    {
        await _stop.CancelAsync();
        await WaitForExitAsync();
    }

    private async Task<bool> IsListeningAsync(EndPoint address)
    {
        if (_exitCode.IsCompleted)
        {
            int exitCode = await _exitCode;
            throw new InvalidOperationException(
                $"the daemon exited with code {exitCode} before it listened at {address}: {_error}"
            );
        }

        using Socket socket = new(address.AddressFamily, SocketType.Stream, ProtocolType.Unspecified);
        try
        {
            await socket.ConnectAsync(address);
            return true;
        }
        catch (SocketException)
        {
            return false;
        }
    }
}
