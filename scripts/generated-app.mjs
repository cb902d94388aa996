/** Stand-ins for the files of `nest new` that the README's quick start imports. */
export const generatedFiles = {
  'app.controller.ts': "import { Controller } from '@nestjs/common';\n\n@Controller()\nexport class AppController {}\n",
  'app.service.ts': 'export class AppService {}\n',
};
