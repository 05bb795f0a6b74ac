using Cairn.Common;
using Cairn.Messaging;
using Cairn.Objects;

namespace Cairn.Client.Striping;

/// <summary>
/// Finishes the intents of writers that have died. The cost of a pass depends on the number of PGs and namespaces in
/// the pool, not on the number of objects.
/// </summary>
internal static class StripeCollector
{
    /// <summary>
    /// An intent that takes longer, because it is large or a PG is down, is continued in the next pass.
    /// </summary>
    private static readonly TimeSpan IntentTimeout = TimeSpan.FromMinutes(1);

    /// <summary>
    /// Finishes every intent in a pool whose writer has died. An intent is the record of an unfinished change to a
    /// striped object.
    /// </summary>
    /// <param name="onFinished">Receives the printable name of each intent that has been finished.</param>
    /// <exception cref="CairnException">An intent could not be finished. The others have been.</exception>
    public static async Task CollectAsync(
        PoolContext pool,
        Action<string> onFinished,
        CancellationToken cancellationToken
    )
    {
        CairnException? firstFailure = null;
        await foreach (ObjectId record in pool.Scanner.ListIntentsAsync(cancellationToken).NoContext())
        {
            using TimeoutSource limit = new(IntentTimeout, pool.Time, cancellationToken);
            string name = PrintableText.Sanitize($"{record.Namespace}/{record.Name}");
            try
            {
                bool isFinished = await StripeIntent.TryFinishAbandonedAsync(pool, record, limit.Token).NoContext();
                if (isFinished)
                {
                    onFinished(name);
                }
            }
            catch (Exception e) when (!cancellationToken.IsCancellationRequested)
            {
                // One failure must not block the other intents, so it is thrown only at the end.
                string message = $"intent '{name}': {PrintableText.Sanitize(e.Message)}";
                firstFailure ??= new CairnException(CairnStatus.IoError, message, e);
            }
        }

        if (firstFailure is not null)
        {
            throw firstFailure;
        }
    }
}
