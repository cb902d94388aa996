import { IsBoolean, IsInt, Max, Min } from 'class-validator';
import { Omittable } from '../../service/validate-requests.js';

/** Body of `PATCH /api/instances/:name/faults`; what it does not name stays as it is. */
export class FaultsRequest {
  @Omittable()
  @IsInt()
  @Min(0)
  @Max(20_000)
  readonly slowMs?: number;

  @Omittable()
  @IsInt()
  @Min(0)
  @Max(100)
  readonly failNext?: number;

  @Omittable()
  @IsBoolean()
  readonly poison?: boolean;

  @Omittable()
  @IsBoolean()
  readonly twice?: boolean;
}
