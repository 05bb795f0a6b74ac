using Cairn.Store;
using Microsoft.Extensions.Logging;

namespace Cairn.Osd;

/// <summary>
/// Collects the failures after which the OSD must stop immediately. It only records the first reason; the command that
/// runs the OSD waits for <see cref="FatalError"/> and ends the process.
/// </summary>
/// <param name="stopping">Canceled when the OSD shuts down, after which a canceled loop is not a failure.</param>
internal sealed class OsdSupervisor(ILogger logger, CancellationToken stopping)
{
    private readonly TaskCompletionSource<string> _fatalError = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>Completes with the reason when the OSD must stop immediately.</summary>
    public Task<string> FatalError => _fatalError.Task;

    /// <summary>The exception that caused <see cref="FatalError"/>, if the cause was a bug.</summary>
    public Exception? FatalException { get; private set; }

    public async Task AbortOnStoreFailureAsync(IObjectStore store)
    {
        StoreFailedException failure = await store.Failed.WaitAsync(stopping);
        Abort(ErrorCode.StoreFailed, $"the store failed: {failure.Message}");
    }

    /// <summary>Stops the OSD because of an exception. Any exception that the store did not cause is a bug.</summary>
    public void OnUnhandledException(Exception e)
    {
        if (e is StoreFailedException)
        {
            Abort(ErrorCode.StoreFailed, $"the store failed: {e.Message}");
            return;
        }

        if (e is StoreFullException or FileNotFoundException)
        {
            // Both indicate a damaged store. Client writes stop long before the store is full, so a full store probably
            // has corrupt data, which keeps its space from being reclaimed.
            Abort(
                ErrorCode.StoreFailed,
                $"{e.Message.TrimEnd('.')}; run 'cairn-osd store fsck', and replace the OSD if it finds errors"
            );
            return;
        }

        logger.FatalError(e.Message, e);
        FatalException ??= e;
        _fatalError.TrySetResult(ErrorCode.Internal.Format(e.Message));
    }

    /// <summary>Stops the OSD for a known reason. Only the first reason is kept and logged.</summary>
    public void Abort(ErrorCode code, string reason)
    {
        bool isFirstError = _fatalError.TrySetResult(code.Format(reason));
        if (isFirstError)
        {
            logger.FatalError(reason, null);
        }
    }

    /// <summary>Waits for a background loop, and stops the OSD if the loop fails. It never throws.</summary>
    public async Task SuperviseAsync(Task loop)
    {
        try
        {
            await loop;
        }
        catch (OperationCanceledException) when (stopping.IsCancellationRequested)
        {
            // The OSD is stopping.
        }
        catch (Exception e)
        {
            OnUnhandledException(e);
        }
    }
}
