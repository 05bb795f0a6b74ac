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
    /// <summary>Returns a copy of the command with the defaults, or the command itself if it needs none.</summary>
    public Command ApplyTo(Command command)
    {
        if (command.PoolCreate is null || IsComplete(command.PoolCreate))
        {
            return command;
        }

        Command filled = command.Clone();
        PoolCreate pool = filled.PoolCreate;
        bool usesDefaultSize = pool.Size == 0;
        if (usesDefaultSize)
        {
            pool.Size = Size;
        }

        // A pool without an explicit PG count is left to the autoscaler, if that is the default.
        if (pool.PgNum == 0)
        {
            pool.PgNum = PgNum;
            pool.Autoscale |= Autoscale;
        }

        // The default min_size applies only to the default size. For any other size it is left at 0, which means
        // size - size / 2.
        if (pool.MinSize <= 0)
        {
            pool.MinSize = usesDefaultSize ? MinSize : 0;
        }

        return filled;
    }

    private static bool IsComplete(PoolCreate pool) => pool.Size > 0 && pool.PgNum > 0 && pool.MinSize > 0;
}
