using Cairn.Transfer;

namespace Cairn.Admin.Operations;

/// <summary>
/// An operation that the monitors have accepted, with this process as its runner. The caller must either run it or
/// leave it to the cluster.
/// </summary>
/// <typeparam name="T">The result.</typeparam>
public sealed class StartedOperation<T>
{
    private readonly Func<TransferCounter, CancellationToken, Task<T>> _run;
    private readonly Func<Task> _leave;

    internal StartedOperation(ulong id, Func<TransferCounter, CancellationToken, Task<T>> run, Func<Task> leave)
    {
        Id = id;
        _run = run;
        _leave = leave;
    }

    /// <summary>The ID for <see cref="OperationAdmin"/>, or 0 if there was nothing to do.</summary>
    public ulong Id { get; }

    /// <summary>Whether the cluster can continue the operation without this process and its files.</summary>
    public bool HasSuccessor { get; internal init; } = true;

    /// <summary>What a user who does not wait for the operation must know, or null.</summary>
    public string? WarningIfLeft { get; internal init; }

    /// <summary>Runs the operation in this process.</summary>
    /// <param name="count">Receives the progress.</param>
    /// <param name="cancellationToken">Leaves the rest of the work to the cluster.</param>
    /// <exception cref="Client.CairnException">
    /// The operation has failed, was canceled (OPERATION_CANCELED), or continues elsewhere (OPERATION_TAKEN_OVER).
    /// </exception>
    public Task<T> RunAsync(TransferCounter count, CancellationToken cancellationToken = default) =>
        _run(count, cancellationToken);

    /// <summary>Leaves all of the work to the cluster. See <see cref="HasSuccessor"/>.</summary>
    public Task LeaveToClusterAsync() => _leave();
}
