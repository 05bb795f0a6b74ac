using Cairn.Nbd.Serving;

namespace Cairn.Simulation.Attachments;

/// <summary>The way in which a guest reaches the disk through an NBD server.</summary>
internal interface IServedDisk
{
    /// <summary>Runs a request in the server, and first reconnects if that is necessary.</summary>
    /// <exception cref="ConnectionBrokenException">The request must be sent again.</exception>
    Task SendAsync(Func<Export, Task> request);

    Task CloseAsync();
}
