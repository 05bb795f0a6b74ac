using Cairn.Maps.Commands;

namespace Cairn.Monitor.State.Commands;

/// <summary>
/// What a new pool gets where the command leaves it open. The leader fills it in before it proposes: monitors may be configured
/// differently.
/// </summary>
/// <param name="MinSize">0: size - size / 2.</param>
/// <param name="Autoscale">Whether the autoscaler looks after pools that are made without a number of PGs.</param>
public sealed record PoolDefaults(int Size, int MinSize, uint PgNum, bool Autoscale = true)
{
    public Command Fill(Command command)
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
        // The default min_size only fits the default size. For any other size it is left at 0, which means size - size / 2.
        pool.MinSize = pool.MinSize > 0 ? pool.MinSize : defaultSize ? MinSize : 0;
        return filled;
    }
}
