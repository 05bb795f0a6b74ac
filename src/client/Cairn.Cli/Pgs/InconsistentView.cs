using Cairn.Cli.Shell;
using Cairn.Hosting.Wire;
using Cairn.Maps;

namespace Cairn.Cli.Pgs;

/// <summary>The bad copies of a PG that its primary can name.</summary>
/// <param name="Errors">How many bad copies are known, including those of objects that are not listed.</param>
internal sealed record InconsistentView(string Pgid, uint Errors, IReadOnlyList<InconsistentObjectView> Objects)
{
    public static InconsistentView Of(PgId pg, ListInconsistentReply reply) => new(
        pg.ToString(),
        reply.Errors,
        [.. reply.Objects.Select(static o => new InconsistentObjectView(
            o.Namespace, o.Name, o.Version, o.HasGoodOsd ? o.GoodOsd
                : null, [.. o.Copies.Select(static c => new BadCopyView(c.Osd, [.. c.Errors]))]))]);

    public void Write(TextWriter output)
    {
        if (Objects.Count > 0)
        {
            TextTable table = new("OBJECT", "NAMESPACE", "BAD COPY", "ERRORS", "GOOD COPY");
            foreach (InconsistentObjectView item in Objects)
            {
                foreach (BadCopyView copy in item.Copies)
                {
                    table.Add(item.Name, item.Namespace, $"osd.{copy.Osd}", string.Join(
                        ',', copy.Errors), item.GoodOsd is { } good ? $"osd.{good}"
                        : "");
                }
            }

            table.Write(output);
        }

        long unnamed = Errors - Objects.Sum(static o => (long)o.Copies.Count);
        if (unnamed > 0)
        {
            output.WriteLine(
                $"{unnamed} more bad copies that the PG's present primary can't name: 'cairn scrub --deep {Pgid}' looks again");
        }
        else if (Objects.Count == 0)
        {
            output.WriteLine($"pg {Pgid} has no bad copies that a scrub found");
        }
    }
}

/// <param name="GoodOsd">The OSD with the authoritative copy. Null if no copy is good, so that none can be repaired.</param>
internal sealed record InconsistentObjectView(
    string Namespace, string Name, string Version, int? GoodOsd, IReadOnlyList<BadCopyView> Copies);

internal sealed record BadCopyView(int Osd, IReadOnlyList<string> Errors);
