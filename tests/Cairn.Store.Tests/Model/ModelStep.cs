using System.Globalization;
using System.Text;
using Cairn.Maps;
using Cairn.Objects.Transactions;

namespace Cairn.Store.Tests.Model;

/// <summary>
/// One step of a history: a transaction, whether to wait for it, and what happens to the store afterwards.
/// </summary>
internal sealed record ModelStep(PgId Pg, StoreTransaction Transaction, bool Wait, AfterStep After)
{
    public static List<ModelStep> Generate(int seed, int count)
    {
        var transactionGenerator = new TransactionGenerator(seed);
        var random = new Random(seed);
        var steps = new List<ModelStep>(count);
        for (int i = 0; i < count; i++)
        {
            (PgId pg, StoreTransaction transaction) = transactionGenerator.Next();

            // Each of the actions before Nothing follows one step in 60.
            int draw = random.Next(60);
            AfterStep after = draw < (int)AfterStep.Nothing ? (AfterStep)draw : AfterStep.Nothing;
            bool wait = random.Next(3) == 0;
            steps.Add(new ModelStep(pg, transaction, wait, after));
        }

        return steps;
    }

    public override string ToString()
    {
        var text = new StringBuilder();
        text.Append(CultureInfo.InvariantCulture, $"{Pg}{(Wait ? ", awaited" : "")}:");
        foreach (StoreOp op in Transaction.Ops)
        {
            text.Append(' ').Append(Format(op)).Append(';');
        }

        if (After != AfterStep.Nothing)
        {
            text.Append(CultureInfo.InvariantCulture, $" then {After}");
        }

        return text.ToString();
    }

    private static string? Format(StoreOp op) =>
        op switch
        {
            WriteData write => $"WriteData {write.Object} {write.Offset}+{write.Data.Length}",
            ZeroData zero => $"ZeroData {zero.Object} {zero.Offset}+{zero.Length}",
            TruncateData truncate => $"TruncateData {truncate.Object} {truncate.Size}",
            CloneObject clone => $"CloneObject {clone.Object} {clone.Target}",
            SetMeta set => $"SetMeta {set.Key} ({set.Value.Length} bytes)",
            SetLog set => $"SetLog {set.Version} ({set.Value.Length} bytes)",
            PerObjectStoreOp other => $"{other.GetType().Name} {other.Object}",
            _ => op.ToString(),
        };
}

/// <summary>What happens to the store after the transaction of a step has been submitted.</summary>
internal enum AfterStep
{
    Checkpoint,
    Restart,
    Kill,
    Compare,
    Nothing,
}
