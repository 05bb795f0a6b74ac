using Cairn.Client;
using Cairn.Maps.Wire;
using Cairn.Nbd.Devices;
using Cairn.Nbd.Serving;
using Microsoft.Extensions.Logging.Abstractions;
using ClientProcess = Cairn.Simulation.Clients.ClientProcess;

namespace Cairn.Simulation.Attachments;

/// <summary>
/// One run of a host's NBD server. Its guests call the product's code directly, instead of through sockets.
/// </summary>
internal sealed class SimNbdServer
{
    public const long RetryDelayUs = 500_000;

    private readonly List<TaskCompletionSource> _unanswered = [];

    public SimNbdServer(ClientProcess process, Func<GuestId, bool> isRunning)
    {
        ExportResolver resolver = new(process.Client, allowedExports: [], isReadOnly: false, isShared: false);
        GuestTable guests = new(process.Client, isRunning, CancellationToken.None);
        GuestId devices = new()
        {
            Kind = GuestKind.Device,
            Endpoint = $"devices of {process.HostName}",
            Name = "boot",
        };

        Process = process;
        Exports = new ExportManager(resolver, guests, NullLogger.Instance);
        Devices = new DeviceVolumeProvider(resolver, guests, devices);
        process.Start(InheritGuestsAsync);
    }

    public ClientProcess Process { get; }

    public ExportManager Exports { get; }

    public DeviceVolumeProvider Devices { get; }

    /// <summary>Runs a guest's request in the server's process.</summary>
    /// <exception cref="ConnectionBrokenException">The server has been killed.</exception>
    public Task CallAsync(Func<Task> request)
    {
        if (!Process.IsRunning)
        {
            return Task.FromException(new ConnectionBrokenException());
        }

        TaskCompletionSource reply = new();
        _unanswered.Add(reply);
        Process.Start(() => AnswerAsync(request, reply));
        return reply.Task;
    }

    /// <summary>Notifies the waiting guests that the process has been killed.</summary>
    public void BreakConnections()
    {
        foreach (TaskCompletionSource reply in _unanswered)
        {
            reply.SetException(new ConnectionBrokenException());
        }
    }

    private async Task AnswerAsync(Func<Task> request, TaskCompletionSource reply)
    {
        try
        {
            await request();
            reply.SetResult();
        }
        catch (CairnException e)
        {
            reply.SetException(e);
        }

        _unanswered.Remove(reply);
    }

    private async Task InheritGuestsAsync()
    {
        while (true)
        {
            try
            {
                await Exports.Guests.InheritAsync(endpoint: Process.HostName);
                return;
            }
            catch (CairnException)
            {
                await Process.DelayAsync(RetryDelayUs);
            }
        }
    }
}

/// <summary>A guest gets no reply to its request, which may still take effect.</summary>
internal sealed class ConnectionBrokenException : Exception;
