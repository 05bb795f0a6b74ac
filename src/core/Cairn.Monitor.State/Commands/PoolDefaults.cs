using Cairn.Maps.Commands;

namespace Cairn.Monitor.State.Commands;

/// <summary>
/// The defaults for settings that a pool creation command omits. The leader fills them in before proposing, because
/// monitors may be configured differently.
/// </summary>
/// <param name="MinSize">The default min_size, or 0 for size - size / 2.</param>
/// <param name="Autoscale">Whether the autoscaler manages pools that are created without a PG count.</param>
public sealed record PoolDefaults(int Size, int MinSize, uint PgNum, bool Autoscale = true)
{
    public Command ApplyTo(Command command)
    {
        if (command.PoolCreate is not { } create || (create.Size > 0 && create.PgNum > 0 && create.MinSize > 0))
        {
            return command;
        }

        Command filled = command.Clone();
        PoolCreate pool = filled.PoolCreate;
        bool defaultSize = pool.Size == 0;
        pool.Size = defaultSize ? Size : pool.Size;
        pool.Autoscale |= Autoscale && pool.PgNum == 0;
        pool.PgNum = pool.PgNum == 0 ? PgNum : pool.PgNum;
        // The default min_size applies only to the default size. For any other size it is left at 0, which means size -
        // size / 2.
        pool.MinSize =
            pool.MinSize > 0 ? pool.MinSize
            : defaultSize ? MinSize
            : 0;
        return filled;
    }
}
