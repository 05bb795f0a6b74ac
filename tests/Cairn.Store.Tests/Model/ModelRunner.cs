using Cairn.Common;
using Cairn.Objects.Transactions;
using Cairn.Store.Commit;

namespace Cairn.Store.Tests.Model;

/// <summary>Runs a history against both a store and the model.</summary>
internal sealed class ModelRunner(StoreOptions options)
{
    /// <summary>The number of transactions rejected because the store was full.</summary>
    public int Refused { get; private set; }

    /// <returns>A description of the first difference, or null if there is none.</returns>
    public async Task<string?> FindFirstDifference(IReadOnlyList<ModelStep> steps)
    {
        using var directory = new TemporaryStore(options);
        var model = new ModelStore();
        ObjectStore store = await directory.OpenAsync(options);
        try
        {
            for (int i = 0; i < steps.Count; i++)
            {
                if (model.Accepts(steps[i].Pg, steps[i].Transaction))
                {
                    await Submit(store, model, steps[i]);
                }

                switch (steps[i].After)
                {
                    case AfterStep.Checkpoint:
                        await store.CheckpointAsync();
                        continue;
                    case AfterStep.Restart:
                        await store.DisposeAsync();
                        store = await directory.OpenAsync(options);
                        break;
                    case AfterStep.Kill:
                        await store.CloseWithoutCheckpointAsync();
                        store = await directory.OpenAsync(options);
                        break;
                    case AfterStep.Nothing when i < steps.Count - 1:
                        continue;
                }

                string? difference = await Compare(store, model);
                if (difference is not null)
                {
                    return $"after step {i + 1}: {difference}";
                }
            }

            await store.DisposeAsync();
            store = await directory.OpenAsync(options);
            string? finalDifference = await Compare(store, model);
            return finalDifference is null ? null : $"after the final restart: {finalDifference}";
        }
        catch (Exception e) when (e is IOException or InvariantException)
        {
            return e.ToString();
        }
        finally
        {
            await store.DisposeAsync();
        }
    }

    private async Task Submit(ObjectStore store, ModelStore model, ModelStep step)
    {
        CommitWaiter waiter = CommitWaiter.Rent();
        Task durable = waiter.Task.AsTask();
        try
        {
            store.Submit(step.Pg, step.Transaction, waiter, 0, shouldCache: step.Pg.Seed % 2 == 0);
        }
        catch (StoreFullException)
        {
            Refused++;
            return; // Nothing must have changed, which the next comparison verifies.
        }

        model.Apply(step.Pg, step.Transaction);
        if (step.Wait)
        {
            await durable;
        }
    }

    private static async Task<string?> Compare(ObjectStore store, ModelStore model)
    {
        string[] expected = model.Describe().Split('\n');
        string[] found = (await StoreFormatter.Describe(store)).Split('\n');
        int at = 0;
        while (at < expected.Length && at < found.Length && expected[at] == found[at])
        {
            at++;
        }

        return at == expected.Length && at == found.Length
            ? null
            : $"expected '{expected.ElementAtOrDefault(at)?.Trim()}', found '{found.ElementAtOrDefault(at)?.Trim()}'";
    }
}
